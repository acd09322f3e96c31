/**
 * The dashboard, for your own server.
 *
 * ```ts
 * import { createDashboard } from "etask/dashboard";
 *
 * const dashboard = createDashboard(app, { authorize: (request) => rightsOf(request) });
 * express().use("/admin/etask", dashboard.node);
 * ```
 */
import type { App } from "../app/app.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { appOnUse } from "../base/process/require-app.ts";
import { systemClock } from "../base/time/clock.ts";
import { requireKnownKeys, requireText, shown } from "../base/values/options.ts";
import type { Access, Authorize, Granted, OwnRequest } from "./access.ts";
import {
  hostNamed,
  innerMessage,
  type NodeRequest,
  type NodeResponse,
  serveNode,
} from "./node-adapter.ts";
import type { Redact } from "./redaction.ts";
import { failedAnswer, Responder } from "./responder.ts";
import { ViewCache } from "./view-cache.ts";

export type { Right } from "../base/security/rights.ts";
export { type ChatHandler, createChatHandler } from "./chat/handler.ts";
export type { UserMessage, UserPart } from "./chat/message.ts";
export type { ChatAction, ChatHandlerOptions, NewTurn } from "./chat/options.ts";
export { ChatRefusedError } from "./chat/refusal.ts";
export type { ChatKey, TurnOptions } from "./chat/turns.ts";
export type { ApprovalOutcome, ToolApproval } from "./feed/approval.ts";
export {
  createTaskFeed,
  type TaskFeed,
  type TaskFeedOptions,
  type TokenOptions,
} from "./task-feed.ts";
export type { Access, Authorize, Granted, NodeRequest, NodeResponse, OwnRequest, Redact };

/** Options of {@link createDashboard}. */
export interface DashboardOptions<Own = OwnRequest> {
  /**
   * Returns the rights of whoever sent a request. `"local"` grants everything to everybody on this
   * machine, and only through `node`. Requests through a proxy on this machine count as local,
   * unless they use HTTP/1.0, or have a header of a proxy or a `Host` that is not local.
   */
  readonly authorize: Authorize<Own> | "local";
  /** The name of this installation, such as "production", shown on every page. */
  readonly label?: string | undefined;
  /**
   * Removes secrets from a task before it leaves the server, and returns the rest. It gets each
   * line of a log as the message of the task's `error`. Changing a task's input or result hides its
   * log and its streams.
   */
  readonly redact?: Redact | undefined;
}

/** A dashboard that handles requests under any path. */
export interface Dashboard {
  /**
   * For Hono, Next and others that use `fetch` requests and responses. `authorize` gets `own`, such
   * as Hono's context.
   */
  readonly fetch: (request: Request, own?: unknown) => Promise<Response>;
  /**
   * For Express, Fastify, `node:http` and others with such requests. `body` is the request's body
   * if the server has already read it and it is not in `request.body`.
   */
  readonly node: (request: NodeRequest, response: NodeResponse, body?: unknown) => Promise<void>;
}

const LABEL_LENGTH_MAX = 40;
const PROXY_HEADER = /^(forwarded|x-forwarded-.+|x-real-ip|via)$/;

/**
 * `app` may be what `createApp` returns: the first request then opens it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function createDashboard<Own = OwnRequest>(
  app: App | Promise<App>,
  options: DashboardOptions<Own>,
): Dashboard {
  requireKnownKeys("createDashboard", options, ["authorize", "label", "redact"]);
  const { authorize, redact } = options;
  if (typeof authorize !== "function" && authorize !== "local") {
    throw new InvalidOptionsError(
      'authorize must be a function that returns the rights of a request, or "local", ' +
        `which grants full access to everyone on this machine; got ${shown(authorize)}.`,
    );
  }
  if (redact !== undefined && typeof redact !== "function") {
    throw new InvalidOptionsError(`redact must be a function; got ${shown(redact)}.`);
  }
  const label =
    options.label === undefined ? undefined : requireText("label", options.label, LABEL_LENGTH_MAX);
  const appOf = appOnUse("createDashboard", app);
  const rightsOf = authorize === "local" ? localRights : (authorize as Authorize<unknown>);
  let responder: Responder | undefined;
  const answer = async (request: Request, own: unknown, isCutOnClose: boolean) => {
    try {
      const open = await appOf();
      responder ??= new Responder(open, new ViewCache(open, systemClock, redact), rightsOf, label);
    } catch (error) {
      return failedAnswer(error);
    }
    return responder.answer(request, own, isCutOnClose);
  };
  return {
    fetch: (request, own) => answer(request, own, false),
    node: (request, response, body) => serveNode(answer, request, response, body),
  };
}

/** All rights for whoever sends a request from this machine. */
function localRights(_request: Request, own: unknown): "all" | Response {
  const message =
    Object(own).socket || Object(own).raw ? innerMessage(own as NodeRequest) : undefined;
  if (message && isLocal(message)) return "all";
  const why = message
    ? "only requests from this machine are allowed."
    : "this server does not expose the client's address, so all requests are denied. Pass " +
      "createDashboard a function, such as authorize: () => (process.env.NODE_ENV === " +
      '"development" ? "all" : false).';
  const body = { code: "FORBIDDEN", message: `authorize is "local": ${why}` };
  return Response.json(body, { status: 403 });
}

/**
 * Whether a request comes from this machine, under its own name, and not through a proxy that may
 * forward it from elsewhere.
 */
function isLocal(message: ReturnType<typeof innerMessage>): boolean {
  const { socket, headers, httpVersion } = message;
  const { remoteAddress = "" } = socket;
  const host = hostNamed(message)?.replace(/:\d+$/, "") ?? "";
  return (
    /^(::ffff:)?127\.|^::1$/.test(remoteAddress) &&
    ["localhost", "127.0.0.1", "[::1]"].includes(host) &&
    !Object.keys(headers).some((name) => PROXY_HEADER.test(name)) &&
    // A bare `proxy_pass` of nginx adds no header and sends a local `Host`, but uses HTTP/1.0.
    httpVersion !== "1.0"
  );
}

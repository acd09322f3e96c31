/**
 * Completes a callback with the body of a POST, from a webhook or from a form on any site. The
 * callback's token is the only credential.
 */

import type { App } from "../../app/app.ts";
import { isEtaskError, messageOf } from "../../base/errors.ts";
import type { NotFollowed } from "../../client/feed-answers.ts";
import type { CallbackClosedError } from "../../index.ts";
import { readFormOrJson } from "../request-body.ts";

/** How long to wait for the task's check. Webhook senders time out after 10 s or more. */
const WAIT_MS = 8_000;
/** Most requests that may be in progress at once. */
const WAITING_MAX = 1_000;

const NOT_POST = {
  status: 405,
  message: "Opening this link changes nothing. Respond with a POST.",
};
const CLOSED = { status: 410, message: "This link has been used, has expired or is invalid." };
const BUSY = { status: 503, message: "Too many responses are being checked. Try again later." };

/** Returns the handler of a feed's callbacks, which never rejects. */
export function callbackRoute(
  appOf: () => Promise<App>,
  refusalOf: (error: unknown) => NotFollowed,
): (token: string, request: Request) => Promise<Response> {
  let waiting = 0;
  return async (token, request) => {
    if (request.method !== "POST") return callbackResponse(NOT_POST, request);
    if (waiting >= WAITING_MAX) return callbackResponse(BUSY, request);
    waiting += 1;
    const outcome = await appOf()
      .then((app) => completeCallback(app, token, request))
      .catch(refusalOf);
    waiting -= 1;
    return callbackResponse(outcome, request);
  };
}

/** Returns the status and message for the sender. They never reveal the task. */
async function completeCallback(
  app: App,
  token: string,
  request: Request,
): Promise<NotFollowed & { readonly reason?: string }> {
  try {
    await app.callbacks.complete(token, await readFormOrJson(request), { timeout: WAIT_MS });
    return { status: 200, message: "Your response has been accepted." };
  } catch (error) {
    if (!isEtaskError(error)) throw error;
    switch (error.code) {
      case "WAIT_TIMEOUT":
        return { status: 202, message: "Your response has been saved, but not checked yet." };
      case "CALLBACK_CLOSED":
        return { ...CLOSED, reason: (error as CallbackClosedError).reason };
      case "SIGNAL_REFUSED":
        return { status: 422, message: messageOf(error.cause) };
      case "STORE_BUSY":
        return BUSY;
      case "PAYLOAD_TOO_LARGE":
        return { status: 413, message: "Your response is too large." };
      case "NOT_JSON":
        return { status: 400, message: "Your response cannot be stored as JSON." };
      default:
        throw error;
    }
  }
}

/** JSON for a program, and a page for a person who has submitted a form. */
function callbackResponse({ status, ...body }: NotFollowed, request: Request): Response {
  const headers = { "cache-control": "no-store", vary: "accept", allow: "POST" };
  if (!request.headers.get("accept")?.startsWith("text/html")) {
    return Response.json(body, { status, headers });
  }
  const text = body.message.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
  const page =
    '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">' +
    `<title>Your response</title><p>${text}</p></html>`;
  const html = {
    "content-type": "text/html; charset=utf-8",
    "content-security-policy": "default-src 'none'",
  };
  return new Response(page, { status, headers: { ...headers, ...html } });
}

/**
 * Defines `webhookTask`, a task that sends one event to one endpoint of a customer.
 *
 * An attempt looks the endpoint up, sends one request, and reads only the head of the answer. The
 * rest is done by ordinary options: `retry`, `timeout`, `totalTimeout`, and a `limit` whose key is
 * the endpoint.
 *
 * - What the endpoint causes is routine. Its errors have `noAlert`, and the mark `thirdParty` says
 *   the same of the waits for its limit. Errors of the lookup pass unchanged, and so alert.
 * - Any part of a URL may be a secret, also its host. So errors name the endpoint by its id, and
 *   have neither a cause nor a response's body, which may quote the URL.
 */

import { systemClock } from "../../base/time/clock.ts";
import { withMarks } from "../../base/values/marks.ts";
import { shown } from "../../base/values/options.ts";
import { type BaseTask, defineTask } from "../../task/define/task-kind.ts";
import type { FailureHints } from "../../task/failure.ts";
import { resolveAllowPrivate } from "./address-guard.ts";
import { type HttpAnswer, HttpClient } from "./http-client.ts";
import {
  HttpRefusedAddressError,
  HttpStatusError,
  HttpUnreachableError,
  isSetupError,
  statusText,
} from "./http-errors.ts";
import { retryAfterMs } from "./retry-after.ts";
import { undici } from "./undici.ts";
import { preloadParser } from "./undici-parser.ts";
import {
  type WebhookInput,
  type WebhookTaskOptions,
  webhookDefinition,
} from "./webhook-options.ts";
import { webhookRequest } from "./webhook-request.ts";

/** The result of a {@link webhookTask}. It is not `delivered` if there is no such endpoint. */
export type WebhookResult =
  { readonly delivered: true; readonly status: number } | { readonly delivered: false };

/** The task's `timeout` normally ends a request long before. */
const RESPONSE_TIMEOUT_MS = 300_000;
/** A hanging endpoint holds a slot for a whole timeout, so it gets no request for a while. */
const AFTER_HANG: FailureHints = { pausesLimit: true, retryAfterMs: 300_000 };
const HANG_CODES = ["UND_ERR_CONNECT_TIMEOUT", "UND_ERR_HEADERS_TIMEOUT", "ETIMEDOUT"];

/**
 * Defines a task that delivers events to your customers' endpoints, signed as the Standard Webhooks
 * specification says.
 *
 * Any 2xx is delivered. A 410 and a private address fail at once, and everything else is retried
 * for three days. An endpoint gets one request at a time, and none for five minutes after a
 * timeout. Its failures raise no alert.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
 */
export function webhookTask<Parsed extends WebhookInput = WebhookInput, In = Parsed>(
  options: WebhookTaskOptions<Parsed, In>,
): BaseTask<In, WebhookResult> {
  const definition = webhookDefinition(options);
  const { guard, allowAll } = resolveAllowPrivate(options.allowPrivate);
  preloadParser();
  const client = new HttpClient({
    undici,
    guard,
    trusts: () => allowAll,
    responseTimeoutMs: RESPONSE_TIMEOUT_MS,
    responseBytesMax: 0,
  });
  const task = defineTask({
    ...definition,
    async run(input, context): Promise<WebhookResult> {
      const { signal } = context;
      const endpoint = await options.endpoint(input.endpoint, context);
      if (endpoint === undefined || endpoint === null) return { delivered: false };
      // If the lookup has used up the time, the endpoint is not to blame.
      signal.throwIfAborted();
      // Receivers compare the time with their own clock, so it is the real one also in a test.
      const request = webhookRequest(input, endpoint, context, systemClock.now());
      const subject = `Endpoint ${shown(input.endpoint)}`;
      const answer = await client.send(request, signal).catch((error) => {
        throw sendError(subject, error, signal);
      });
      const { status } = answer;
      if (status < 200 || status > 299) throw statusError(subject, answer);
      return { delivered: true, status };
    },
  });
  return withMarks(task, { thirdParty: 1 }) as BaseTask<In, WebhookResult>;
}

function statusError(subject: string, { status, header }: HttpAnswer): Error {
  const waitMs = retryAfterMs(header, systemClock.now());
  const facts = { status, body: "", retryAfterMs: waitMs, final: status === 410 };
  return routine(new HttpStatusError(`${subject} returned ${statusText(status)}.`, facts));
}

/** What to throw for a request that got no answer. */
function sendError(subject: string, error: unknown, signal: AbortSignal): unknown {
  const isTimeout = signal.aborted && signal.reason?.reason === "timeout";
  if ((signal.aborted && !isTimeout) || isSetupError(error)) return error;
  if (error instanceof HttpRefusedAddressError) {
    const message =
      `${subject} does not have a public address, so nothing was sent. If it is a server of your ` +
      'own, list its host in the task\'s options, as in allowPrivate: ["localhost"].';
    return routine(new HttpRefusedAddressError(message));
  }
  const { code = Object(error).code } = Object(Object(error).cause);
  if (isTimeout || HANG_CODES.includes(code)) {
    return routine(new HttpUnreachableError(`${subject} did not answer in time.`), AFTER_HANG);
  }
  return routine(new HttpUnreachableError(`${subject} did not answer (${code}).`));
}

function routine(error: Error, hints?: FailureHints): Error {
  return Object.assign(error, hints, { noAlert: true });
}

/** Turns the final response of an HTTP task into the task's result, or into an error. */
import { isUtf8 } from "node:buffer";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { messageOf } from "../../base/errors.ts";
import { lenientBodyText, textIn } from "../../base/text/body-text.ts";
import { decodeAnswer, decodeForeignJson } from "../../base/values/json.ts";
import { parseWith } from "../../task/define/task-kind.ts";
import type { HttpAnswer } from "./http-client.ts";
import {
  EXCERPT_LENGTH_MAX,
  HttpBadResponseError,
  HttpStatusError,
  isRetryable,
  statusText,
} from "./http-errors.ts";
import { retryAfterMs } from "./retry-after.ts";
import { describeRequest, withoutPath } from "./url-secrets.ts";

/**
 * Turns an answer into the result: parsed JSON, text, or `undefined` for an empty body, and finally
 * whatever `output` makes of it.
 *
 * @throws HttpStatusError unless the status is 2xx.
 * @throws HttpBadResponseError when the body does not match its type, is neither JSON nor text, or
 *   does not fit `output`.
 */
export async function readAnswer(
  answer: HttpAnswer,
  output: StandardSchemaV1 | undefined,
  now: number,
): Promise<unknown> {
  if (answer.status < 200 || answer.status > 299) throw statusError(answer, now);
  const what = `response to ${describeRequest(answer.request)}`;
  try {
    return await parseWith(output, what, valueIn(answer, decodeAnswer));
  } catch (error) {
    if ((error as { code?: unknown }).code !== "INVALID_INPUT") throw error;
    // `decodeAnswer` keeps very large numbers as text, but the schema may expect a number. So parse
    // again with plain numbers before failing a request whose work the server has already done.
    return parseWith(output, what, valueIn(answer, decodeForeignJson)).catch(() => {
      throw new HttpBadResponseError((error as Error).message, { cause: error });
    });
  }
}

function valueIn(answer: HttpAnswer, decode: (json: Uint8Array) => unknown): unknown {
  const { body } = answer;
  if (body.byteLength === 0) return undefined;
  const declared = answer.header("content-type") ?? "text/plain";
  const type = declared.toLowerCase().replace(/;.*/, "").trim();
  if (/^(application|text)\/(.+\+)?json$/.test(type)) {
    try {
      return decode(jsonBytes(answer));
    } catch (error) {
      // With a text type, the body is returned as text, unless it may be JSON in another charset.
      if (!type.startsWith("text/") || !isUtf8(body)) throw notJson(answer, error);
    }
  }
  if (!type.startsWith("text/") && !/^application\/(.+\+)?xml$/.test(type)) {
    throw badResponse(answer, `is neither JSON nor text but ${type.slice(0, 80)}`);
  }
  // The request has had its effect, so a stray byte in the answer must not fail the task.
  return lenientBodyText(body, declared);
}

/** The body without a byte-order mark. @throws InvalidOptionsError unless it is UTF-8. */
export function jsonBytes({ body }: HttpAnswer): Buffer {
  return Buffer.from(textIn("utf-8", body));
}

/** Quotes the parser or the decoder, whose error is the cause of ours. */
function notJson(answer: HttpAnswer, error: unknown): HttpBadResponseError {
  const { cause = error } = error as Error;
  return badResponse(answer, `is not JSON: ${messageOf(cause).replace(/\.$/, "")}`, error);
}

function badResponse(answer: HttpAnswer, what: string, cause?: unknown): HttpBadResponseError {
  const text = `The response to ${describeRequest(answer.request)} ${what}.`;
  return new HttpBadResponseError(text, { cause });
}

/**
 * Whether a 409 may mean that the server is still processing this task's earlier request with the
 * same idempotency key, so that a retry can help. That is assumed from the second attempt on. It is
 * also assumed if the response names a wait or mentions idempotency, because a stopping worker
 * requeues a task without counting the attempt, so even attempt 1 may be a repeat.
 */
function isOwnConflict({ status, request, header }: HttpAnswer, body: string): boolean {
  if (status !== 409 || request.method === "GET" || request.method === "HEAD") return false;
  const askedBefore = Number(request.headers["etask-attempt"]) > 1;
  const namesWait = (header("retry-after") ?? header("retry-after-ms")) !== undefined;
  return askedBefore || namesWait || /idempoten/i.test(body);
}

function statusError(answer: HttpAnswer, now: number): HttpStatusError {
  const { status } = answer;
  const text = lenientBodyText(answer.body, answer.header("content-type") ?? "");
  const body = withoutPath(text, answer.request.url).trim().slice(0, EXCERPT_LENGTH_MAX);
  const suffix = body === "" ? "." : `: ${body}`;
  const said = `${describeRequest(answer.request)} returned ${statusText(status)}`;
  return new HttpStatusError(`${said}${suffix}`, {
    status,
    body,
    retryAfterMs: retryAfterMs(answer.header, now),
    final: !isRetryable(status) && !isOwnConflict(answer, body),
  });
}

import { STATUS_CODES } from "node:http";
import { TextDecoder } from "node:util";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { decodeAnswer, decodeJson } from "../../base/values/json.ts";
import { parseWith } from "../../task/define/task-kind.ts";
import { describeRequest, type HttpAnswer } from "./http-client.ts";
import {
  EXCERPT_LENGTH_MAX,
  HttpBadResponseError,
  HttpStatusError,
  isRetryable,
} from "./http-errors.ts";
import { retryAfterMs } from "./retry-after.ts";

const BYTE_ORDER_MARK = Buffer.from("\ufeff");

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
    // The schema may expect a number where a large one was kept as text. The server has done its
    // work, which must not be repeated because of that.
    return parseWith(output, what, valueIn(answer, decodeJson)).catch(() => {
      throw new HttpBadResponseError((error as Error).message, { cause: error });
    });
  }
}

function valueIn(answer: HttpAnswer, decode: (json: Uint8Array) => unknown): unknown {
  const { body } = answer;
  if (body.byteLength === 0) return undefined;
  const encoding = answer.header("content-encoding") ?? "identity";
  if (encoding !== "identity") {
    throw bad(answer, `is encoded as ${encoding.slice(0, 40)}, which was not requested`);
  }
  const [type = "", ...parameters] = (answer.header("content-type") ?? "text/plain")
    .toLowerCase()
    .split(";")
    .map((part) => part.trim());
  if (/^(application|text)\/(.+\+)?json$/.test(type)) {
    try {
      return decode(withoutMark(body));
    } catch (error) {
      // With a text type, the body can be returned as text instead.
      if (!type.startsWith("text/"))
        throw bad(answer, "is declared as JSON but is not valid JSON", error);
    }
  }
  if (!type.startsWith("text/") && !/^application\/(.+\+)?xml$/.test(type)) {
    throw bad(answer, `is neither JSON nor text but ${type.slice(0, 80)}`);
  }
  const charset = parameters.find((each) => each.startsWith("charset="))?.slice(8);
  return decoderOf(charset?.replaceAll('"', "")).decode(body);
}

/** Some servers send a byte order mark, which is not part of JSON and which readers may ignore. */
export function withoutMark(body: Buffer): Buffer {
  return body.subarray(0, 3).equals(BYTE_ORDER_MARK) ? body.subarray(3) : body;
}

function decoderOf(charset = "utf-8"): TextDecoder {
  try {
    return new TextDecoder(charset);
  } catch {
    return new TextDecoder();
  }
}

function bad(answer: HttpAnswer, what: string, cause?: unknown): HttpBadResponseError {
  return new HttpBadResponseError(`The response to ${describeRequest(answer.request)} ${what}.`, {
    cause,
  });
}

/**
 * Whether a 409 may mean that an earlier request with the same idempotency key is still being
 * processed, so that its answer will be available later: the task has sent one before, or the
 * server says so. The latter is needed because a worker that stops returns its task without
 * counting the attempt.
 */
function isOwnConflict({ status, request, header }: HttpAnswer, body: string): boolean {
  if (status !== 409 || request.method === "GET" || request.method === "HEAD") return false;
  const askedBefore = Number(request.headers["etask-attempt"]) > 1;
  return askedBefore || header("retry-after") !== undefined || /idempoten/i.test(body);
}

function statusError(answer: HttpAnswer, now: number): HttpStatusError {
  const { status } = answer;
  const body = new TextDecoder().decode(answer.body).trim().slice(0, EXCERPT_LENGTH_MAX);
  const suffix = body === "" ? "." : `: ${body}`;
  return new HttpStatusError(
    `${describeRequest(answer.request)} returned ${status} ${STATUS_CODES[status] ?? ""}`.trimEnd() +
      suffix,
    {
      status,
      body,
      retryAfterMs: retryAfterMs(answer.header("retry-after"), now),
      final: !isRetryable(status) && !isOwnConflict(answer, body),
    },
  );
}

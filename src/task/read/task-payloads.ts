/** Inputs and results of tasks as they are stored. */
import { payloadOf } from "../../base/values/payload.ts";

const SETTING = "payloadBytesMax (up to 1 MiB)";

/**
 * A copy of the result of a handler.
 *
 * @throws NotJsonError (`NOT_JSON`) or PayloadTooLargeError (`PAYLOAD_TOO_LARGE`).
 */
export function resultOf(name: string, result: unknown, bytesMax: number): unknown {
  return payloadOf(result, { what: "result", of: name, bytesMax, setting: SETTING });
}

/** A copy of the answer to a signal. Throws like {@link resultOf}. */
export function answerOf(signal: string, answer: unknown, bytesMax: number): unknown {
  return payloadOf(answer, { what: "answer", of: `signal ${signal}`, bytesMax, setting: SETTING });
}

/** A copy of an input; `of` and `at` name it in errors. */
export function inputOf(input: unknown, bytesMax: number, of?: string, at = ""): unknown {
  return payloadOf(input, { what: "input", at, of, bytesMax, setting: SETTING });
}

/** Recognizes and reports the errors for values that cannot be stored, which a `catch` may hide. */
import { isEtaskError } from "../../../base/errors.ts";
import { warnOfMistake } from "../../../base/events/mistakes.ts";

const CODES: readonly unknown[] = ["NOT_JSON", "PAYLOAD_TOO_LARGE"];

/** Whether an error, or its stored copy, has refused a result rather than an input. */
export function isUnstorableResult(error: { code?: unknown; message?: string }): boolean {
  return CODES.includes(error.code) && /^(The )?result\b/.test(error.message ?? "");
}

/** `subject` is what has failed, such as "The step charge of order". */
export function warnIfUnstorable(error: unknown, subject: string, place: string): void {
  if (!isEtaskError(error) || !CODES.includes(error.code)) return;
  warnOfMistake({ kind: "unstorable", warning: `${subject} has failed: ${error.message}`, place });
}

/**
 * Prepares single fields of a stored record for the app's codec, which typically encrypts them. For
 * each field with user data, `plainIn` returns the value to encode and a function that puts the
 * encoded value into the record. `encodedIn` does the reverse. Neither calls the codec itself.
 *
 * Where the envelope with the codec's bytes goes depends on the kind of field:
 *
 * - An ordinary value is replaced by its envelope.
 * - A failure is replaced by a readable summary, with the envelope in its field `encoded`.
 * - Log lines keep their times and attempt numbers. Their texts go into one envelope, `texts`.
 */
import { commonMessage } from "../../base/text/common-message.ts";
import { digestOf } from "../../base/values/digest.ts";
import { ENCRYPTED, type Envelope, isEnvelope } from "../../base/values/envelope.ts";
import { failureSummary, type TaskFailure } from "../failure.ts";
import type { LogRecord } from "../records/records.ts";
import { UNDOS_GIVEN_UP } from "../steps/paused.ts";
import type { UserField } from "./user-fields.ts";

/** Short, so that the digest of an error message tells groups apart but reveals little. */
const DIGEST_LENGTH = 6;

/** A value in a record, and the function that replaces it with its encoded or decoded version. */
export interface Replacement<From, To> {
  readonly from: From;
  put(to: To): void;
}

/** Returns the value to encode for a field; `undefined` if it is encoded or must stay readable. */
export function plainIn(field: UserField): Replacement<unknown, Envelope> | undefined {
  const { holder, name, kind } = field;
  const value = holder[name];
  const set = (fields: object) => void Object.assign(holder, fields);
  if (kind === "lines") {
    if (holder.texts) return undefined;
    const lines = value as LogRecord["lines"];
    const blank = lines.map(([at, attempt]) => [at, attempt, ""]);
    return { from: lines.map(([, , text]) => text), put: (texts) => set({ lines: blank, texts }) };
  }
  if (kind === "failure") {
    const failure = value as TaskFailure;
    if (failure.encoded || isMissingKeyReport(failure)) return undefined;
    return { from: failure, put: (encoded) => set({ [name]: { ...summary(failure), encoded } }) };
  }
  return isEnvelope(value) ? undefined : { from: value, put: setterOf(field) };
}

function setterOf({ holder, name }: UserField): (value: unknown) => void {
  return (value) => {
    holder[name] = value;
  };
}

/** Returns the envelope to decode for a field; `undefined` if the field is not encoded. */
export function encodedIn(field: UserField): Replacement<Envelope, unknown> | undefined {
  const { holder, name, kind } = field;
  const value = holder[name];
  if (kind === "lines") {
    const put = (texts: unknown) => {
      const lines = value as LogRecord["lines"];
      holder.lines = lines.map(([at, attempt], index) => [at, attempt, Object(texts)[index]]);
      holder.texts = undefined;
    };
    return isEnvelope(holder.texts) ? { from: holder.texts, put } : undefined;
  }
  const from = kind === "failure" ? Object(value).encoded : value;
  return isEnvelope(from) ? { from, put: setterOf(field) } : undefined;
}

/**
 * Whether a failure is one of etask's own reports that the encryption key is missing. These stay
 * unencoded, because they must be readable without that key. An error that a handler has thrown
 * does not match, since it has further fields such as a stack.
 */
function isMissingKeyReport({ name: _, message, code, ...rest }: TaskFailure): boolean {
  const isOurs = code === "DECODE_FAILED" || message === UNDOS_GIVEN_UP.message;
  return isOurs && Object.keys(rest).length === 0;
}

/**
 * The summary of a failure that is stored unencoded. Its message is replaced by a digest, computed
 * without ids, numbers and paths (`commonMessage`), so that similar failures can still be grouped.
 */
function summary(failure: TaskFailure): TaskFailure {
  const short = failureSummary(failure);
  const hex = digestOf(commonMessage(short.message)).slice(0, DIGEST_LENGTH);
  // The digest gets only letters, because the grouping of messages ignores words with digits.
  const digest = hex.replace(/\d/g, (digit) => "ghjkmnpqrs".charAt(Number(digit)));
  return { ...short, message: `${ENCRYPTED} (group ${digest})` };
}

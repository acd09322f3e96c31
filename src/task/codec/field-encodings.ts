/** How each kind of field looks once it is encoded, and how it is restored. */
import { commonMessage } from "../../base/text/common-message.ts";
import { digestOf } from "../../base/values/digest.ts";
import { ENCRYPTED, type Envelope, isEnvelope } from "../../base/values/envelope.ts";
import { failureSummary, type TaskFailure } from "../failure.ts";
import type { LogRecord } from "../records/records.ts";
import { UNDOS_GIVEN_UP } from "../steps/paused.ts";
import type { UserField } from "./user-fields.ts";

/** Short, so that a digest tells groups apart but says little about a message. */
const DIGEST_LENGTH = 6;

/** A value in a record, and the function that replaces it with its encoded or decoded version. */
export interface Replacement<From, To> {
  readonly from: From;
  put(to: To): void;
}

/** What to encode of a field; `undefined` if it has no plain user data. */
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
    if (failure.encoded || isAboutKey(failure)) return undefined;
    return { from: failure, put: (encoded) => set({ [name]: { ...summary(failure), encoded } }) };
  }
  if (isEnvelope(value)) return undefined;
  return {
    from: value,
    put: (envelope) => {
      holder[name] = envelope;
    },
  };
}

/** What to decode of a field; `undefined` if it is plain. */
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
  if (!isEnvelope(from)) return undefined;
  return {
    from,
    put: (plain) => {
      holder[name] = plain;
    },
  };
}

/** The errors that say a key is missing must be readable without it. Thrown errors have a stack. */
function isAboutKey({ name: _, message, code, ...rest }: TaskFailure): boolean {
  const isOurs = code === "DECODE_FAILED" || message === UNDOS_GIVEN_UP.message;
  return isOurs && Object.keys(rest).length === 0;
}

/** The plain part of a failure. Similar messages get the same digest, so they are still grouped. */
function summary(failure: TaskFailure): TaskFailure {
  const short = failureSummary(failure);
  const hex = digestOf(commonMessage(short.message)).slice(0, DIGEST_LENGTH);
  // The digest gets only letters, because the grouping of messages ignores words with digits.
  const digest = hex.replace(/\d/g, (digit) => "ghjkmnpqrs".charAt(Number(digit)));
  return { ...short, message: `${ENCRYPTED} (group ${digest})` };
}

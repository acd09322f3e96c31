import { isUtf8 } from "node:buffer";
import { RecordMalformedError } from "../errors.ts";
import { parseMarked, stringifyStored } from "../non-finite.ts";
import { replaceLargeNumbers } from "./large-numbers.ts";

/** `value` as JSON in UTF-8. It must be a payload (`payload.ts`) or a record of ours. */
export function encodeJson(value: unknown): Buffer {
  return Buffer.from(stringifyStored(value), "utf8");
}

/** A deep copy of parsed JSON, for a caller that may change it. */
export function copyJson<T>(value: T): T {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(copyJson) as T;
  const copy: Record<string, unknown> = {};
  for (const key of Object.keys(value)) copy[key] = copyJson((value as typeof copy)[key]);
  return copy as T;
}

/**
 * Parses JSON that etask has written, with the marks of `non-finite.ts`. It may be damaged.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) for bad UTF-8, bad JSON, or a `__proto__`
 *   field.
 */
export function decodeJson(bytes: Uint8Array): unknown {
  return parseJson(textOf(bytes), parseMarked);
}

/**
 * Like {@link decodeJson}, for JSON that another program has written, which has no marks.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) likewise.
 */
export function decodeForeignJson(bytes: Uint8Array): unknown {
  return parseJson(textOf(bytes));
}

/**
 * Like {@link decodeForeignJson}, for the response of a server or the output of a program. Its work
 * is already done, so a number that JavaScript cannot hold is neither refused nor rounded: it
 * becomes a string with the same digits.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) likewise.
 */
export function decodeAnswer(bytes: Uint8Array): unknown {
  const text = textOf(bytes);
  const value = parseJson(text);
  const exact = replaceLargeNumbers(text, (digits) => `"${digits}"`);
  return exact === text ? value : parseJson(exact);
}

function textOf(bytes: Uint8Array): string {
  const buffer = Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const text = buffer.toString();
  // Invalid bytes are decoded as the replacement character.
  if (!text.includes("\ufffd") || isUtf8(bytes)) return text;
  throw new RecordMalformedError("The record is not valid UTF-8.");
}

/** An escape from `\u0050` to `\u007f`, the range of all characters of `__proto__`. */
const PROTO_ESCAPE = /\\u00[5-7]/;

function parseJson(text: string, parse: (text: string) => unknown = JSON.parse): unknown {
  let value: unknown;
  try {
    value = parse(text);
  } catch (error) {
    throw new RecordMalformedError("The record is not valid JSON.", { cause: error });
  }
  // The walk is costly, so it needs a reason: the name itself, or an escape that may be part of it.
  if (text.includes("__proto__") || PROTO_ESCAPE.test(text)) rejectProto(value);
  return value;
}

/** Not recursive: a foreign record may be nested too deeply for the stack. */
function rejectProto(record: unknown): void {
  const left = [record];
  for (let value = left.pop(); value !== undefined; value = left.pop()) {
    if (value === null || typeof value !== "object") continue;
    if (Object.hasOwn(value, "__proto__")) {
      throw new RecordMalformedError('The record has a field named "__proto__".');
    }
    for (const member of Object.values(value)) left.push(member);
  }
}

/** The fields of a record that is read without a check; none if it is missing or damaged. */
export function fieldsIn(bytes: Uint8Array | undefined): Readonly<Record<string, unknown>> {
  try {
    return Object(bytes && decodeJson(bytes));
  } catch {
    return {};
  }
}

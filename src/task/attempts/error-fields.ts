/**
 * Copies the custom fields of a thrown error, such as `status`, into the stored failure, so that a
 * workflow sees them when it catches a step's error.
 */
import { maskedJson } from "../../base/security/credentials.ts";
import { unlessThrows } from "../../base/unless-throws.ts";
import { encodeJson } from "../../base/values/json.ts";
import { payloadOf } from "../../base/values/payload.ts";
import { failureOf, type TaskFailure } from "../failure.ts";

/** Most bytes of the fields of one error, and most fields that are read. */
const BYTES_MAX = 4_096;
const FIELDS_MAX = 100;

/** These are stored separately, or are hints that must not steer the retries of the workflow. */
const RESERVED: ReadonlySet<string> = new Set([
  "name",
  "message",
  "code",
  "stack",
  "cause",
  "errors",
  "__proto__",
  "final",
  "retryAfterMs",
  "pausesLimit",
  "noAlert",
]);

/** Like `failureOf`, with the fields of the error and its causes. Never throws. */
export function failureWithFields(thrown: unknown): TaskFailure {
  return failureOf(thrown, 0, errorFieldsOf);
}

/**
 * The enumerable fields that are JSON and fit, the smallest first, with their credentials masked;
 * `undefined` if there are none.
 */
export function errorFieldsOf(error: object): TaskFailure["fields"] {
  // A field may not be JSON, and a getter or a proxy may throw.
  const names = unlessThrows(() => Object.keys(error)) ?? [];
  const copies = names
    .filter((name) => !RESERVED.has(name))
    .slice(0, FIELDS_MAX)
    .flatMap((name) => unlessThrows(() => copyOf(error, name)) ?? []);
  const fields: Record<string, unknown> = {};
  let total = 0;
  for (const { name, value, bytes } of copies.sort((a, b) => a.bytes - b.bytes)) {
    total += bytes;
    if (total <= BYTES_MAX) fields[name] = value;
  }
  return Object.keys(fields).length > 0 ? fields : undefined;
}

function copyOf(error: object, name: string) {
  const copy = payloadOf(Reflect.get(error, name), { what: name, bytesMax: BYTES_MAX });
  if (copy === undefined) return undefined;
  const value: unknown = JSON.parse(maskedJson({ [name]: copy }, BYTES_MAX))[name];
  return { name, value, bytes: encodeJson([name, value]).byteLength };
}

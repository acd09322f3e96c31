/** Validates and merges headers, the strings that callers and middleware attach to a task. */
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";

/** Short texts that are stored with a task; its handler finds them in `ctx.headers`. */
export type TaskHeaders = Readonly<Record<string, string>>;

const HEADERS_MAX = 32;
const HEADER_BYTES_MAX = 4_096;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for anything but texts, or too many of them. */
export function requireTaskHeaders(headers: unknown): TaskHeaders {
  if (headers === null || typeof headers !== "object" || Array.isArray(headers)) {
    throw new InvalidOptionsError(`headers must be an object of strings; got ${shown(headers)}.`);
  }
  const entries = Object.entries(headers);
  let bytes = 0;
  for (const [name, value] of entries) {
    if (name === "__proto__") {
      throw new InvalidOptionsError("headers.__proto__ is not allowed. Use another header name.");
    }
    if (typeof value !== "string") {
      throw new InvalidOptionsError(`headers.${name} must be a string; got ${shown(value)}.`);
    }
    bytes += Buffer.byteLength(name) + Buffer.byteLength(value);
  }
  if (entries.length > HEADERS_MAX || bytes > HEADER_BYTES_MAX) {
    throw new InvalidOptionsError(
      `headers can have at most ${HEADERS_MAX} fields and ${HEADER_BYTES_MAX} bytes; got ` +
        `${entries.length} fields and ${bytes} bytes.`,
    );
  }
  // A copy, because the caller may change the object later.
  return Object.fromEntries(entries);
}

/**
 * Checks the headers that a middleware adds, without those that are `undefined`. They have the same
 * limits as those of `delay`, but are counted by themselves.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) for anything but texts, or too many of them.
 */
export function addedHeaders(given: object): TaskHeaders {
  const all = Object.entries(given).filter(([, value]) => value !== undefined);
  return requireTaskHeaders(Object.fromEntries(all));
}

/**
 * Merges the headers that middleware has added with the task's own, which take precedence.
 * `traceparent` and `tracestate` describe one trace together. So if the task has its own
 * `traceparent`, an added `tracestate` is dropped.
 */
export function withOwnHeaders(added: TaskHeaders, own: TaskHeaders = {}): TaskHeaders {
  if (own.traceparent === undefined) return { ...added, ...own };
  const { tracestate: _ofOtherTrace, ...rest } = added;
  return { ...rest, ...own };
}

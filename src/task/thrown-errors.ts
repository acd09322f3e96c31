/**
 * Inspects whatever a handler has thrown, above all the hints by which an error controls retries.
 * That may be any value, even one whose getters throw, so nothing here throws.
 */
import { isEtaskError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { maskedJson } from "../base/security/credentials.ts";
import { shortened } from "../base/text/printable.ts";
import { parseDuration, plainDuration, typedDuration } from "../base/time/duration.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import { isError } from "../base/values/thrown.ts";
import { isDirective, thrownDirectiveText } from "./define/outcome.ts";

/** The longest message that is stored. */
export const FAILURE_MESSAGE_MAX = 4_096;

/** Fields by which an error that a handler throws, of any class, controls what follows. */
export interface FailureHints {
  /** There is no further attempt; the task fails with the reason `no-retry`. */
  readonly final?: boolean | undefined;
  /** Shortest pause before the next attempt, at most 30 days. Text such as `"30s"` is read too. */
  readonly retryAfterMs?: number | undefined;
  /**
   * During that pause no other task with the same key starts under the limit of this name. `true`
   * means the task's last `starts` limit, or without one its last limit.
   */
  readonly pausesLimit?: boolean | string | undefined;
  /**
   * The error is routine, such as a declined card. The task is retried or fails as usual, but is no
   * finding and posts no alert. The same goes for a workflow that fails because of that step.
   */
  readonly noAlert?: boolean | undefined;
}

/** Reads the {@link FailureHints} of whatever was thrown; invalid ones are ignored. */
export function hintsOf(thrown: unknown): FailureHints {
  if (!isError(thrown)) return {};
  const retryAfterMs = parseRetryAfter(safeField(thrown, "retryAfterMs"));
  const pausesLimit = safeField(thrown, "pausesLimit");
  return {
    ...(safeField(thrown, "final") === true ? { final: true } : undefined),
    ...(retryAfterMs === undefined ? undefined : { retryAfterMs }),
    ...(pausesLimit === true || typeof pausesLimit === "string" ? { pausesLimit } : undefined),
    ...(safeField(thrown, "noAlert") === true ? { noAlert: true } : undefined),
  };
}

function parseRetryAfter(given: unknown): number | undefined {
  const duration = typeof given === "string" ? typedDuration(given.trim()) : plainDuration(given);
  const ms = typeof duration === "string" ? parseDuration(duration) : duration;
  return typeof ms === "number" && ms >= 0 && Number.isFinite(ms) ? ms : undefined;
}

/** An error's `retryAfterMs` as text, if it is set but is not a duration. */
export function invalidRetryAfter(thrown: unknown): string | undefined {
  const given = isError(thrown) ? safeField(thrown, "retryAfterMs") : undefined;
  if (given === undefined || given === null) return undefined;
  return parseRetryAfter(given) === undefined ? shortened(safeText(given), 80) : undefined;
}

/** Warns if an error has a `retryAfterMs` that {@link hintsOf} ignores. */
export function warnOfInvalidRetryAfter(thrown: unknown, id?: string): void {
  const given = invalidRetryAfter(thrown);
  if (given !== undefined) publish("etask:task:retry-after-invalid", { ...(id && { id }), given });
}

/** Whether etask itself failed in a way that another attempt would repeat. */
export function isPermanentEtaskError(thrown: unknown): boolean {
  return unlessThrows(() => isEtaskError(thrown) && FINAL_CODES.has(thrown.code)) ?? false;
}

const FINAL_CODES: ReadonlySet<string> = new Set([
  "INVALID_INPUT",
  "RECORD_MALFORMED",
  "NOT_JSON",
  "PAYLOAD_TOO_LARGE",
]);

/** Reads a property of a thrown value, whose getter or proxy may itself throw. */
export function safeField(object: object, field: PropertyKey): unknown {
  return unlessThrows(() => Reflect.get(object, field));
}

/** Any value as text for a message. */
export function safeText(value: unknown): string {
  try {
    if (isDirective(value)) return thrownDirectiveText(value);
    // The fields of an object that is no Error become the message.
    const json = typeof value === "object" && maskedJson(value, 2 * FAILURE_MESSAGE_MAX);
    return json || String(value);
  } catch {
    return "a value that cannot be shown";
  }
}

/** Reads the time of a `ctx.sleep`, or the `timeout` of a wait: a duration or a date. */
import { InvalidOptionsError } from "../../../base/errors.ts";
import { type Instant, instantMs, isInstant } from "../../../base/time/date.ts";
import {
  type Duration,
  durationMs,
  parseDuration,
  plainDuration,
  TEN_YEARS_MS,
} from "../../../base/time/duration.ts";
import { shown } from "../../../base/values/options.ts";

/** When a sleep or a wait ends. */
export interface Deadline {
  /** In milliseconds since the epoch. */
  readonly until: number;
  /** It was given as a date, so it does not depend on when the handler got to the step. */
  readonly isDate: boolean;
}

/**
 * The deadline of a step that begins `now`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option`.
 */
export function parseDeadline(option: string, time: Duration | Instant, now: number): Deadline {
  if (typeof time === "number" && time > TEN_YEARS_MS) {
    throw new InvalidOptionsError(
      `A number is read as a duration, so pass a point in time as a Date; got ${shown(time)}.`,
    );
  }
  if (!isInstant(time)) return { until: now + waitMs(option, time), isDate: false };
  const until = instantMs(option, time);
  if (until <= now + TEN_YEARS_MS) return { until, isDate: true };
  throw new InvalidOptionsError(`${option} must be at most 10 years ahead; got ${shown(time)}.`);
}

/** A negative duration is due now. */
function waitMs(option: string, duration: Duration): number {
  const plain = plainDuration<never>(duration);
  const isNegative =
    typeof plain === "string"
      ? plain.startsWith("-") && parseDuration(plain.slice(1)) !== undefined
      : Number.isFinite(plain) && plain < 0;
  return isNegative ? 0 : durationMs(option, duration, 0, TEN_YEARS_MS);
}

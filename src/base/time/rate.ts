import { InvalidOptionsError } from "../errors.ts";
import { requireInteger, shown } from "../values/options.ts";
import { wholeNumber } from "../values/whole-number.ts";
import { durationMs, durationText } from "./duration.ts";

/** How many in which period. */
export interface Rate {
  readonly count: number;
  readonly perMs: number;
}

/** The rates that an option allows. The lowest count is 1. */
export interface RateBounds {
  readonly countMax: number;
  readonly perMsMin: number;
  readonly perMsMax: number;
}

const PATTERN = /^(\d[^/a-z]*)(?:\/|\sper\s|\sin\s)(.+)$/i;

/**
 * Parses a rate: `"100/min"`, `"100/1m"`, `"100 per minute"` or `"100 in 1m 30s"`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option` when it is not a rate or not
 *   within `bounds`.
 */
export function parseRate(option: string, given: unknown, bounds: RateBounds): Rate {
  const [, count, rest] = PATTERN.exec(typeof given === "string" ? given.trim() : "") ?? [];
  if (count === undefined || rest === undefined) {
    throw new InvalidOptionsError(
      `${option} must be a count per duration, such as "100/1m" or "10/1s"; got ${shown(given)}.`,
    );
  }
  const number = `The count of ${option}`;
  const per = rest.trim();
  const period = /^[a-z]+$/i.test(per) ? `1${per}` : per;
  return {
    count: requireInteger(number, wholeNumber(number, count), 1, bounds.countMax),
    perMs: durationMs(`The period of ${option}`, period, bounds.perMsMin, bounds.perMsMax),
  };
}

/** A rate as {@link parseRate} reads it: `100/1m`. */
export function rateText({ count, perMs }: Rate): string {
  return `${count}/${durationText(perMs)}`;
}

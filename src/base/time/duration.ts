import { InvalidOptionsError } from "../errors.ts";
import { shown } from "../values/options.ts";
import { type TemporalValue, temporalKindOf } from "../values/temporal.ts";

/**
 * Milliseconds, a `Temporal.Duration`, or text with units: `"250ms"`, `"30s"`, `"5min"`, `"1h30m"`,
 * `"3 days"`, `"2 weeks"`, `"PT5M"`. A day has 24 hours.
 */
export type Duration = number | TemporalValue<"Duration"> | string;

/** The units that etask prints, largest first. */
const UNIT_MS = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1_000, ms: 1 } as const;

/** The units that etask parses. `M` is rejected, because it could mean months or minutes. */
const SPELLINGS: readonly (readonly [RegExp, number])[] = [
  [/^(ms|msecs?|millis|milliseconds?)$/i, UNIT_MS.ms],
  [/^(s|secs?|seconds?)$/i, UNIT_MS.s],
  [/^m$/, UNIT_MS.m],
  [/^(mins?|minutes?)$/i, UNIT_MS.m],
  [/^(h|hrs?|hours?)$/i, UNIT_MS.h],
  [/^(d|days?)$/i, UNIT_MS.d],
  [/^(w|wks?|weeks?)$/i, 7 * UNIT_MS.d],
];
/** A number and its unit, with what separates them from the next number. */
const TERM = /(\d+(?:\.\d+)?)\s*([a-z]+)(?:,?\s*(?:and\s+)?(?=\d)|$)/giy;
/** ISO 8601 without months and years. Its letters are our own units, in the same order. */
const ISO = /^P((?:\d+W)?(?:\d+D)?)(?:T([\d.HMS]+))?$/;

/**
 * Parses a duration into whole milliseconds.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option` when it is not a duration or not
 *   in [min, max].
 */
export function durationMs(option: string, given: Duration, min: number, max: number): number {
  const plain = plainDuration(given);
  const ms = typeof plain === "string" ? parseDuration(plain.trim()) : plain;
  if (typeof ms === "number" && ms >= min && ms <= max) return Math.round(ms);
  throw new InvalidOptionsError(
    `${option} must be a duration from ${durationText(min)} to ${durationText(max)}, as a number of ` +
      `milliseconds or text such as ${examplesWithin(min, max)}; got ${shown(given)}.` +
      adviceForDuration(given),
  );
}

/** Replaces a `Temporal.Duration` by its text, and returns any other value as it is. */
export function plainDuration<Other>(given: Duration | Other): number | string | Other {
  return temporalKindOf(given) === "Duration" ? String(given) : (given as Other);
}

/** Whether an option that is a duration or an object of options is the latter. */
export function isOptions<Options extends object>(given: Duration | Options): given is Options {
  return typeof given === "object" && !temporalKindOf(given) && !(given instanceof Date);
}

/**
 * Parses text such as `1h30m`, with units in descending order, or `PT1H30M`. Returns `undefined` if
 * it is invalid.
 */
export function parseDuration(text: string): number | undefined {
  const [iso, days, time = ""] = ISO.exec(text) ?? [];
  if (iso) return parseDuration(`${days}${time}`.toLowerCase());
  let ms = 0;
  let unitBefore = Number.POSITIVE_INFINITY;
  TERM.lastIndex = 0;
  do {
    const [, number, name = ""] = TERM.exec(text) ?? [];
    const unit = SPELLINGS.find(([spelling]) => spelling.test(name))?.[1];
    if (unit === undefined || unit >= unitBefore) return undefined;
    ms += Number(number) * unit;
    unitBefore = unit;
  } while (TERM.lastIndex < text.length);
  return ms;
}

function examplesWithin(min: number, max: number): string {
  const valid = ["250ms", "30s", "5m", "1h30m", "7d"].filter((text) => {
    const ms = parseDuration(text) as number;
    return ms >= min && ms <= max;
  });
  return (valid.length > 0 ? valid : [durationText(min)]).map((text) => `"${text}"`).join(", ");
}

/** What to write instead of an invalid duration, to append to a message; may be empty. */
export function adviceForDuration(given: unknown): string {
  const text = plainDuration(given);
  if (text instanceof Promise) return " Await it first.";
  if (typeof text !== "string") return "";
  const varies =
    " Months and years vary in length: use days or weeks. For the calendar, use a date or cron.";
  if (/^-?P[\dT]/i.test(text)) return /^[^T]*[MY]/i.test(text) ? varies : "";
  if (/\d\s*M(?![a-zA-Z])/.test(text)) return ' "M" is ambiguous: write "min" for minutes.';
  if (/\d\s*(mo|months?|y|yrs?|years?)(?![a-z])/i.test(text)) return varies;
  if (/\d,\d/.test(text)) return " A comma is ambiguous: omit it, or use a dot for a fraction.";
  return "";
}

/**
 * A duration from a command line or a form, where numbers arrive as text, too: plain digits are
 * milliseconds. {@link durationMs} checks the result.
 */
export function typedDuration(text: string): number | string {
  return /^\s*\d{1,15}\s*$/.test(text) ? Number(text) : text;
}

/** A duration in the largest unit that divides it: `90s`, `1h`, `1500ms`. */
export function durationText(ms: number): string {
  const units = Object.entries(UNIT_MS);
  const [unit, unitMs] = units.find(([, each]) => ms > 0 && ms % each === 0) ?? ["ms", 1];
  return `${ms / unitMs}${unit}`;
}

/** How long ago something was, in one unit: `42s`, `5m`, `3h`, `2d`. */
export function ageText(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1_000));
  if (seconds < 120) return `${seconds}s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)}m`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3_600)}h`;
  return `${Math.floor(seconds / 86_400)}d`;
}

/**
 * A range of times in one unit, as `from`, `to` and the unit: `[100, 250, "ms"]`. It is rounded
 * outwards, so that it contains every time of the given range.
 */
export function rangeInOneUnit(minMs: number, maxMs: number): [number, number, string] {
  const units = Object.entries(UNIT_MS);
  const [unit, unitMs] = units.find(([, each]) => maxMs >= 10 * each) ?? ["ms", 1];
  return [Math.floor(minMs / unitMs), Math.ceil(maxMs / unitMs), unit];
}

/** Longest time for which anything is kept, delayed or awaited. It includes three leap days. */
export const TEN_YEARS_MS: number = 3_653 * 86_400_000;

import { InvalidOptionsError } from "../errors.ts";
import { shown } from "../values/options.ts";
import { type TemporalValue, temporalKindOf } from "../values/temporal.ts";

/**
 * An instant: a `Date`, a `Temporal.Instant` or `ZonedDateTime`, or text with a date, a time and a
 * zone, such as `"2030-01-31T09:00:00+01:00"` or `"2030-01-31 09:00 UTC"`.
 */
export type Instant = Date | TemporalValue<"Instant" | "ZonedDateTime"> | string;

const DAY = /^\d{4}-\d{2}-\d{2}$/;
const PATTERN = /^(\d{4}-\d{2}-\d{2})(?:T|\s+)(\d{1,2}):(\d{2}(?::\d{2}(?:[.,]\d+)?)?)\s*(.*)$/i;
const UTC = /^(?:Z|UTC|GMT)$/i;
/** `+01:00`, `+0100` or `+01`. Not `UTC+1`, which POSIX reads as one hour behind UTC. */
const OFFSET = /^([+-]\d{2})(?::?(\d{2}))?$/;
/** The zone's name and the calendar in the text of a `ZonedDateTime`. Its offset alone counts. */
const ANNOTATIONS = /\[.*\]$/;

/** The last instant that fits into keys: in the year 2286. */
export const INSTANT_MS_MAX = 9_999_999_999_999;

/**
 * Parses an instant into milliseconds since the epoch.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option` when it is not one. Text
 *   without a zone is refused, because it means another instant on every machine.
 */
export function instantMs(option: string, given: Instant): number {
  const text = typeof given === "string" || temporalKindOf(given) ? String(given).trim() : "";
  const ms = given instanceof Date ? given.getTime() : parseInstant(text.replace(ANNOTATIONS, ""));
  if (!(ms >= 0 && ms <= INSTANT_MS_MAX)) {
    throw new InvalidOptionsError(
      `${option} must be a Date, a Temporal.Instant or an ISO 8601 string with a time zone, such ` +
        `as "2030-01-31T09:00:00Z", from 1970 to 2286; got ${shown(given)}.${adviceFor(given)}`,
    );
  }
  if (text !== "") requireDay(option, text);
  return ms;
}

/** Whether a value that may be a duration or an instant is meant as the latter. */
export function isInstant(given: unknown): given is Instant {
  if (typeof given === "string") return /^\s*\d{4}-/.test(given);
  return given instanceof Date || (temporalKindOf(given) ?? "Duration") !== "Duration";
}

/** Whether the text is a date without a time, such as `2030-01-31`. */
export function isDay(text: string): boolean {
  return DAY.test(text);
}

/** `NaN` unless the text is an instant. `Date.parse` gets only the form that ECMAScript defines. */
function parseInstant(text: string): number {
  const [, day, hour = "", rest = "", zone = ""] = PATTERN.exec(text) ?? [];
  const [, hours, minutes = "00"] = OFFSET.exec(UTC.test(zone) ? "+00" : zone) ?? [];
  if (hours === undefined) return Number.NaN;
  return Date.parse(`${day}T${hour.padStart(2, "0")}:${rest.replace(",", ".")}${hours}:${minutes}`);
}

function adviceFor(given: unknown): string {
  if (temporalKindOf(given)?.startsWith("Plain")) {
    return ' Give it a zone, as with .toZonedDateTime("Europe/Berlin").';
  }
  const text = typeof given === "string" ? given.trim() : "";
  if (isDay(text)) return ` Add a time and a zone, as in "${text}T00:00Z".`;
  if (PATTERN.exec(text)?.[4]?.startsWith("[")) return " Put the zone's offset before its name.";
  if (PATTERN.exec(text)?.[4] !== "") return "";
  return ' Add a zone: "Z" for UTC, or an offset such as "+01:00".';
}

/** `Date.parse` reads 31 February as 3 March. */
function requireDay(option: string, text: string): void {
  const day = text.slice(0, 10);
  if (new Date(`${day}T00:00:00Z`).toISOString().startsWith(day)) return;
  throw new InvalidOptionsError(`${option} is not a valid calendar date; got ${shown(text)}.`);
}

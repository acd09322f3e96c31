/**
 * Builds and parses the keys of statistics. Each worker writes one record per minute, and the Beat
 * adds these up to one record per hour for all workers. Times in keys are UTC digits, such as
 * `202611241406`, so that keys sort by time. A third kind of key records when a new release of the
 * user's code first ran.
 */
import { MINUTE_MS } from "../../base/time/minute.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** An hour in milliseconds. */
export const HOUR_MS: number = 60 * MINUTE_MS;
/** How long the statistics of a minute are kept. */
export const MINUTES_KEPT_MS: number = 3 * HOUR_MS;
/** How long the statistics of an hour are kept. */
export const HOURS_KEPT_MS: number = 30 * 24 * HOUR_MS;

/** `stat/{minute}/{worker}`: the statistics of a worker in that minute of UTC. */
export function minuteStatKey(at: number, worker: string): string {
  return `${PREFIX.stat}${utcDigits(at, 12)}/${worker}`;
}

/** The minute in a key of {@link minuteStatKey}, as text. */
export function minuteOfStatKey(key: string): string {
  return key.split("/")[1] as string;
}

/** The worker in a key of {@link minuteStatKey}. */
export function workerOfStatKey(key: string): string {
  return key.split("/")[2] as string;
}

function timeOfMinute(minute: string): number {
  const [, year, month, day, hour, minutes] =
    /^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)$/.exec(minute) ?? [];
  return Date.parse(`${year}-${month}-${day}T${hour}:${minutes}:00Z`);
}

/** The statistics of all workers in the minutes that begin in [`fromMs`, `toMs`). */
export function minuteStatRange(fromMs: number, toMs: number): KeyRange {
  // A minute that began before `fromMs` is left out, because it is not whole.
  const boundAt = (ms: number) => minuteStatKey(Math.ceil(ms / MINUTE_MS) * MINUTE_MS, "");
  return { start: boundAt(fromMs), end: boundAt(toMs) };
}

/** `stat/hour/{hour}`: the statistics of all workers in that hour of UTC. */
export function hourStatKey(at: number): string {
  return `${HOURS_PREFIX}${utcDigits(at, 10)}`;
}

/** All hours before the one that contains `ms`. */
export function hourStatsBefore(ms: number): KeyRange {
  return { start: HOURS_PREFIX, end: hourStatKey(ms) };
}

/** The hours that overlap [`fromMs`, `toMs`). */
export function hourStatRange(fromMs: number, toMs: number): KeyRange {
  return { start: hourStatKey(fromMs), end: hourStatKey(toMs + HOUR_MS - 1) };
}

/** The time at which the minute or the hour of a key begins. */
export function timeOfStatKey(key: string): number {
  return timeOfMinute(
    key.startsWith(HOURS_PREFIX) ? `${key.slice(HOURS_PREFIX.length)}00` : minuteOfStatKey(key),
  );
}

const HOURS_PREFIX = `${PREFIX.stat}hour/`;

/** The first `length` digits of the time in UTC as `YYYYMMDDHHMM`. */
function utcDigits(ms: number, length: number): string {
  return new Date(ms).toISOString().replace(/\D/g, "").slice(0, length);
}

/** The highest time with 13 digits. Subtracting a time from it reverses the order of keys. */
const MILLIS_MAX = 9_999_999_999_999;

/**
 * `stat/release/{inverted millis}/{worker}`: this worker was the first to run a new release of the
 * user's code. The newest key comes first.
 */
export function releaseKey(at: number, worker: string): string {
  return `${PREFIX.stat}release/${String(MILLIS_MAX - Math.max(0, Math.floor(at))).padStart(13, "0")}/${worker}`;
}

/** The changes of the release in [`fromMs`, `toMs`]. */
export function releaseRange(fromMs: number, toMs: number = MILLIS_MAX): KeyRange {
  return { start: releaseKey(toMs, ""), end: prefixRange(releaseKey(fromMs, "")).end };
}

import { InvalidOptionsError } from "../errors.ts";
import { shown } from "../values/options.ts";
import { type Instant, instantMs, isDay, isInstant } from "./date.ts";
import { adviceForDuration, type Duration, durationMs, TEN_YEARS_MS } from "./duration.ts";

/**
 * Parses a time in the past: an instant, a day (its start in UTC), or how long ago it was, as in
 * `"5m"` or `"5m ago"`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option` when it is none of these.
 */
export function momentMs(option: string, given: Instant | Duration, now: number): number {
  const text = typeof given === "string" ? given.trim() : "";
  if (isInstant(given)) return instantMs(option, isDay(text) ? `${text}T00:00Z` : given);
  try {
    return now - durationMs(option, text ? text.replace(/\sago$/i, "") : given, 0, TEN_YEARS_MS);
  } catch {
    throw new InvalidOptionsError(
      `${option} must be a duration before now, such as "10m" or "2h", a UTC date, such as ` +
        `"2030-01-31", or a time with a zone, such as "2030-01-31T09:00Z"; got ${shown(given)}.` +
        adviceForDuration(given),
    );
  }
}

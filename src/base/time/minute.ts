/** One minute, the unit of the keys under `expire/` and `stat/`. */
export const MINUTE_MS = 60_000;

/** The start of the minute that contains `ms`. */
export function minuteOf(ms: number): number {
  return Math.floor(ms / MINUTE_MS) * MINUTE_MS;
}

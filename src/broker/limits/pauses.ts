import type { LimitPause, LimitSettings } from "../../task/records/limit-record.ts";

/**
 * The pause in force at `now` for one key of a limit, such as one customer. Pauses are stored by
 * key, and that under "" applies to the whole limit. If both apply, returns the one that ends last.
 */
export function pauseOf(
  settings: LimitSettings | undefined,
  key = "",
  now: number,
): LimitPause | undefined {
  const { paused } = settings ?? {};
  if (!paused) return undefined;
  const pauses = [paused[""], Object.hasOwn(paused, key) ? paused[key] : undefined];
  const inForce = pauses.filter((pause) => pause && endOfPause(pause) > now) as LimitPause[];
  return inForce.sort((a, b) => endOfPause(b) - endOfPause(a))[0];
}

/** When a pause ends; `Infinity` if it lasts until the limit is resumed. */
export function endOfPause({ until }: LimitPause): number {
  return until ?? Number.POSITIVE_INFINITY;
}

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
  const inForce = [paused[""], Object.hasOwn(paused, key) ? paused[key] : undefined].filter(
    (pause) => pause !== undefined && (pause.until ?? Number.POSITIVE_INFINITY) > now,
  ) as LimitPause[];
  const until = (pause: LimitPause) => pause.until ?? Number.POSITIVE_INFINITY;
  return inForce.sort((a, b) => until(b) - until(a))[0];
}

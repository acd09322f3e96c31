import type { LimitPause, LimitSettings } from "../../task/records/limit-record.ts";

/** The pause in force for a key of a limit at `now`; of several, the one that ends last. */
export function pauseOf(
  settings: LimitSettings | undefined,
  key = "",
  now: number,
): LimitPause | undefined {
  const { paused } = settings ?? {};
  if (!paused) return undefined;
  const holds = [paused[""], Object.hasOwn(paused, key) ? paused[key] : undefined].filter(
    (pause) => pause !== undefined && (pause.until ?? Number.POSITIVE_INFINITY) > now,
  ) as LimitPause[];
  const until = (pause: LimitPause) => pause.until ?? Number.POSITIVE_INFINITY;
  return holds.sort((a, b) => until(b) - until(a))[0];
}

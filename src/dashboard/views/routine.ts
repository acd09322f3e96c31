/**
 * What the dashboard says about routine failures: those whose error has `noAlert`, such as declined
 * cards. They cause no finding.
 */

import type { FailedCount, RoutineStreak } from "../../client/overview-answer.ts";
import { LATELY_MS } from "../../diagnosis/finding.ts";
import { readAlerting } from "../../diagnosis/routine-failures.ts";
import { failedRange } from "../../task/keys/keyspace.ts";
import type { TimesByType } from "../../task/read/usual-times.ts";
import { OTHERS } from "../../task/records/statistics.ts";
import type { ViewDeps } from "./view.ts";

/** Fewer routine failures in a row are to be expected. */
const STREAK_MIN = 3;
const STREAKS_MAX = 5;
const ALERTING_MAX = 100;

/** The task types that have lately had routine failures, and no success since those began. */
export function routineStreaks(times: TimesByType, now: number): RoutineStreak[] {
  const streaks = [...times].flatMap(([name, periods]) => {
    const sinceSuccess = periods.slice(periods.findLastIndex(({ succeeded }) => succeeded > 0) + 1);
    const failing = sinceSuccess.filter(({ failedRoutinely }) => failedRoutinely > 0);
    const count = failing.reduce((sum, { failedRoutinely }) => sum + failedRoutinely, 0);
    const isRecent = failing.some(({ at }) => now - at <= LATELY_MS);
    return name !== OTHERS && isRecent && count >= STREAK_MIN ? [{ name, count }] : [];
  });
  return streaks.sort((a, b) => b.count - a.count).slice(0, STREAKS_MAX);
}

/** Counts the failed tasks that are not routine, with a bounded number of reads. */
export async function countAlerting(deps: ViewDeps): Promise<Required<FailedCount>["alerting"]> {
  // `readAlerting` remembers what to skip for each store, and `deps.store` lasts one request.
  const store = deps.query.has("at") ? deps.store : deps.app.store;
  const { entries, more } = await readAlerting(store, failedRange(), ALERTING_MAX);
  return { count: entries.length, exact: !more };
}

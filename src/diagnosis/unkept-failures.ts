/**
 * A health check for task types that fail, and whose failed tasks have a retention of 0. Those
 * leave no dead letter, so only the workers' statistics tell of them.
 */

import { MINUTE_MS } from "../base/time/minute.ts";
import { TASK_STEPS } from "../broker/why/task-steps.ts";
import { PRESENT_MS, type TimesByType } from "../task/read/usual-times.ts";
import { OTHERS } from "../task/records/statistics.ts";
import { type Finding, warning } from "./finding.ts";

const FAILURES_MIN = 5;
/** The least share of a type's ends that must be such failures. */
const SHARE_MIN = 0.25;

/** One finding for each type with many such failures in the last five minutes. */
export function unkeptFailures(types: TimesByType, now: number): Finding[] {
  return [...types].flatMap(([name, periods]) => {
    // A minute is stored after its end, so one counts if it has ended in that time.
    const recent = periods.filter(({ at }) => at + MINUTE_MS > now - PRESENT_MS);
    const count = recent.reduce((sum, period) => sum + period.failedUnkept, 0);
    const ends = recent.reduce((sum, period) => sum + period.ends, 0);
    // `OTHERS` lumps several types together.
    if (name === OTHERS || count < FAILURES_MIN || count < SHARE_MIN * ends) return [];
    const share = `${count.toLocaleString("en")} of ${ends.toLocaleString("en")}`;
    const statement = {
      headline: `${share} ${name} tasks failed in the last 5m, and were not kept`,
      details: ["Their retention is 0, so they cannot be listed or run again"],
      subject: { kind: "type", name, count },
    } as const;
    const finding = warning("failures-not-kept", statement, TASK_STEPS.findUnkeptErrors());
    return { ...finding, key: `failures-not-kept ${name}` };
  });
}

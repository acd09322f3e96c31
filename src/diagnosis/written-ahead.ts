/**
 * A check of the diagnosis for damage by a wrong clock. A process whose clock is ahead stores times
 * that are too late: a delay of a minute, written by a clock that is a day ahead, lasts a day. This
 * file reports the affected tasks, schedules and pauses of limits, with a command to correct each.
 */

import { shellWord } from "../base/text/shell-word.ts";
import { isFromAhead } from "../base/time/clock.ts";
import { ageText } from "../base/time/duration.ts";
import { schedulesFromAhead, tasksFromAhead } from "../beat/written-ahead.ts";
import type { LimitView } from "../broker/limits/limit-view.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { TASK_STEPS } from "../broker/why/task-steps.ts";
import type { Store } from "../store/store.ts";
import { advise, type Finding, firstFindings, warning } from "./finding.ts";

const SLEEP_STAYS =
  "A workflow's sleep cannot be rescheduled, so it wakes late. Cancelling it and enqueuing it " +
  "again runs its undos and repeats its steps";

/** No findings if nothing seems to come from a clock that was ahead. */
export async function checkWrittenAhead(
  store: Store,
  limits: readonly LimitView[],
  now: number,
): Promise<Finding[]> {
  return [
    ...firstFindings(await taskFindings(store, now), "task"),
    ...firstFindings(await scheduleFindings(store, now), "schedule"),
    ...firstFindings(pauseFindings(limits, now), "pause"),
  ];
}

async function taskFindings(store: Store, now: number): Promise<Finding[]> {
  return (await tasksFromAhead(store, now)).map(({ id, aheadMs, delayMs }) => {
    const headline =
      `task ${id} seems to have been delayed by a clock that was ahead: it will be at least ` +
      `${ageText(aheadMs)} late`;
    if (delayMs === undefined) {
      const steps = advise(undefined, `etask tasks tree ${id}`);
      return warning("written-ahead", { headline, details: [SLEEP_STAYS] }, steps);
    }
    const step = TASK_STEPS.correctClock("reschedule it");
    return warning("written-ahead", headline, advise(step, CHANGES.correctDelay(id, delayMs)));
  });
}

async function scheduleFindings(store: Store, now: number): Promise<Finding[]> {
  return (await schedulesFromAhead(store, now)).map((name) => {
    const headline = `the next run of schedule ${name} seems to have been postponed by a clock that was ahead`;
    const advice = advise(TASK_STEPS.correctClock("recalculate it"), CHANGES.correctSchedule(name));
    return warning("written-ahead", headline, advice);
  });
}

function pauseFindings(limits: readonly LimitView[], now: number): Finding[] {
  return limits.flatMap(({ limit: name, paused }) =>
    paused.flatMap(({ key, at, until }) => {
      if (!until || !isFromAhead(at.getTime(), now)) return [];
      const what = key === undefined ? `limit ${name}` : `key ${shellWord(key)} of limit ${name}`;
      return warning(
        "written-ahead",
        `${what} seems to have been paused by a clock that was ahead: the pause lasts ` +
          `until ${until.toISOString()}`,
        advise(TASK_STEPS.correctClock("end the pause"), CHANGES.resumeLimit({ name, key })),
      );
    }),
  );
}

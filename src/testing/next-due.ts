/** Tells a test's virtual clock how far it can jump without skipping anything that is due. */

import type { App } from "../app/app.ts";
import { nextCapacityAt } from "../broker/limits/limit-view.ts";
import { type KeyRange, pagesOf } from "../store/range.ts";
import {
  deadlineRange,
  dueTime,
  idOfDueKey,
  laterDueRange,
  parseDeadlineKey,
} from "../task/keys/keyspace.ts";
import { idOfSignalCheckKey } from "../task/keys/signal-keys.ts";
import { readTask } from "../task/read/task-reader.ts";
import { continuesAt, currentState } from "../task/records/current.ts";

/**
 * The next time after `now`, and not after `until`, at which anything is due: a task that waits for
 * it, such as a retry or a pause in a workflow, a time limit, a schedule, or capacity in a limit.
 */
export async function nextDue(app: App, now: number, until: number): Promise<number | undefined> {
  const times = await Promise.all([
    nextDueTask(app, now, until),
    nextDeadline(app, now, until),
    nextScheduleRun(app, now),
    nextCapacityAt(app.checkedStore, now),
  ]);
  const next = Math.min(...times.map((at) => at ?? Number.POSITIVE_INFINITY));
  return next > until ? undefined : next;
}

/** The first time under `due/`, the index of scheduled tasks, at which a task really continues. */
async function nextDueTask(app: App, now: number, until: number): Promise<number | undefined> {
  const range = laterDueRange(now, until);
  for await (const key of keysOf(app, range)) {
    const id = idOfDueKey(key);
    // A workflow that sleeps until an event also has a due time, but that is only a routine check
    // by the Beat, and is skipped. The time of a task that waits for an agent (`calls`) counts.
    const task = id === undefined ? undefined : await readTask(app.checkedStore, id);
    const state = task && currentState(task.spec, task.state);
    if (state?.state !== "scheduled") continue;
    const hasTime = continuesAt(state) === state.dueAt || state.asleep?.until !== undefined;
    if (hasTime || state.calls) return dueTime(key);
  }
  return undefined;
}

/** The first time under `deadline/`, at which the Beat checks a time limit. */
async function nextDeadline(app: App, now: number, until: number): Promise<number | undefined> {
  const range = { start: deadlineRange(now).end, end: deadlineRange(until).end };
  for await (const key of keysOf(app, range)) {
    const found = parseDeadlineKey(key);
    // Checks of unread signals repeat without end, and would keep a stuck test going.
    if (found && idOfSignalCheckKey(key) === undefined) return found.at;
  }
  return undefined;
}

async function nextScheduleRun(app: App, now: number): Promise<number | undefined> {
  let next: number | undefined;
  for (let cursor: string | undefined; ;) {
    const page = await app.schedules.list(cursor === undefined ? {} : { cursor });
    for (const { nextRun } of page.items) {
      const at = nextRun?.getTime() ?? now;
      if (at > now) next = Math.min(next ?? at, at);
    }
    cursor = page.cursor;
    if (cursor === undefined) return next;
  }
}

async function* keysOf(
  { checkedStore: store }: App,
  range: KeyRange,
): AsyncGenerator<string, void> {
  for await (const { entries } of pagesOf(store, range, { limit: 100 })) {
    for (const { key } of entries) yield key;
  }
}

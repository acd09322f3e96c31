/** compat(data): the scheduled tasks of a queue in a store without the index of tasks. */
import { INSTANT_MS_MAX } from "../../../base/time/date.ts";
import { dueRange, tasksRange } from "../../keys/keyspace.ts";
import { firstKeys, keyPages } from "../key-scans.ts";
import type { TimePosition } from "../listing.ts";
import { type DueSet, isInScope, type QueueScope } from "../task-set.ts";
import { dueTasksOf, type ShortSnooze, snoozedTasks } from "../unfinished-sets.ts";

/** The scheduled tasks by their due times. Their index has the keys of all queues. */
export function scanScheduled(scope: QueueScope, snooze: ShortSnooze): DueSet {
  async function* pages() {
    if ((await firstKeys(scope, tasksRange(scope.prefix), 1)).length === 0) return;
    const pending = new Set((await snoozedTasks(scope, snooze)).map(({ id }) => id));
    for await (const entries of keyPages(scope, dueRange(INSTANT_MS_MAX))) {
      yield dueTasksOf(entries).filter(({ id }) => isInScope(scope, id) && !pending.has(id));
    }
  }
  return {
    async count() {
      let count = 0;
      for await (const due of pages()) count += due.length;
      return count;
    },
    async first(count, reverse) {
      const found: TimePosition[] = [];
      for await (const due of pages()) {
        if (found.push(...due) < count) continue;
        if (!reverse) return found.slice(0, count);
        found.splice(0, found.length - count);
      }
      return reverse ? found.reverse() : found;
    },
  };
}

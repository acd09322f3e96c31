/** compat(data): the scheduled tasks of a queue in a store without the index of tasks. */
import { INSTANT_MS_MAX } from "../../../base/time/date.ts";
import { dueRange, idOfDueKey, tasksRange } from "../../keys/keyspace.ts";
import { firstKeys, keyPages } from "../key-scans.ts";
import { isInScope, type QueueScope, type TaskSet } from "../task-set.ts";
import { type ShortSnooze, snoozedTasks } from "../unfinished-sets.ts";

/** The scheduled tasks by their due times. Their index has the keys of all queues. */
export function scanScheduled(scope: QueueScope, snooze: ShortSnooze): TaskSet {
  async function* pages() {
    if ((await firstKeys(scope, tasksRange(scope.prefix), 1)).length === 0) return;
    const pending = new Set((await snoozedTasks(scope, snooze)).map(({ id }) => id));
    for await (const entries of keyPages(scope, dueRange(INSTANT_MS_MAX))) {
      const ids = entries.map(({ key }) => idOfDueKey(key));
      yield ids.filter((id): id is string => isInScope(scope, id) && !pending.has(id));
    }
  }
  return {
    async count() {
      let count = 0;
      for await (const ids of pages()) count += ids.length;
      return count;
    },
    async first(count, reverse) {
      const found: string[] = [];
      for await (const ids of pages()) {
        if (found.push(...ids) < count) continue;
        if (!reverse) return found.slice(0, count);
        found.splice(0, found.length - count);
      }
      return reverse ? found.reverse() : found;
    },
  };
}

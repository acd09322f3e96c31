/** I19: the counts of each queue agree with the records of its tasks. */
import { withCounts } from "../../src/broker/queues/queue-counts.ts";
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { keyRange, pagesOf, prefixRange } from "../../src/store/range.ts";
import type { Entry, Store } from "../../src/store/store.ts";
import { isBeingRemoved, joinTask } from "../../src/task/read/task-reader.ts";
import { viewOf } from "../../src/task/read/view.ts";
import { isUndoing } from "../../src/task/records/current.ts";
import type { Finding } from "./finding.ts";

/** Reads the storage directly, so that it does not change what a seed does. */
export async function checkCounts(storage: MemoryStorage, now: number): Promise<Finding[]> {
  const store = {
    get: async (key) => storage.range(keyRange(key), {}).entries[0],
    range: async (range, options = {}) => storage.range(range, options),
  } as Store;
  const entries: Entry[] = [];
  for await (const page of pagesOf(store, prefixRange("task/"))) entries.push(...page.entries);
  const tasks = [...Map.groupBy(entries, ({ key }) => key.split("#")[0] ?? "").values()].flatMap(
    (own) => {
      const task = joinTask(own, storage.revision);
      // Readers no longer show a task whose removal has begun.
      if (!task || isBeingRemoved(task)) return [];
      const { queue, state } = viewOf(task);
      return [{ queue, state, isListed: !task.spec.parent || isUndoing(task.state ?? {}) }];
    },
  );
  const queues = [...Map.groupBy(tasks, ({ queue }) => queue)].map(([queue, own]) => ({
    queue,
    own,
  }));
  return (await withCounts(store, now, queues)).flatMap(({ queue, own, ...counted }) => {
    const real = {
      scheduled: own.filter(({ state }) => state === "scheduled").length,
      scheduledExact: true,
      failed: own.filter(({ state, isListed }) => state === "failed" && isListed).length,
      failedExact: true,
    };
    const [said, truth] = [JSON.stringify(counted), JSON.stringify(real)];
    const what = `its counts are ${said}, but its tasks give ${truth}`;
    return said === truth ? [] : [{ invariant: "I19", revision: 0, subject: queue, what }];
  });
}

/** Scenarios of lists, their ranges, and counts. */
import { setTimeout as sleep } from "node:timers/promises";
import type { JobType } from "../../../../src/bullmq/index.ts";
import { gate, next } from "../quick.ts";
import { HOUR, namesOf, numbered, type Scenarios, type Scene } from "./scene.ts";

const TYPES = ["waiting", "prioritized", "delayed", "completed", "failed"] as const;
const RANGES = [
  [0, -1],
  [0, 0],
  [1, 2],
  [1, -2],
  [-2, -1],
  [-9, 1],
  [3, 1],
  [2, 99],
  [99, 120],
] as const;

/** Each range in numbers and in text, as from a query string. */
function ranges(): [number, number][] {
  return RANGES.flatMap((range) => [[...range], Object(range.map(String))]);
}

/** Four jobs of each of `TYPES`, beside those of a queue with a longer name. */
async function fill(scene: Scene): Promise<void> {
  await scene.add([...numbered("completed", 4), ...numbered("failed", 4)]);
  await scene.runDue(async ({ name }) => {
    // Real time: BullMQ sorts the jobs that end within one millisecond by their ids.
    await sleep(2);
    if (name.startsWith("failed")) throw new Error("no");
  });
  await scene.add(numbered("waiting", 4));
  for (const rank of [3, 1, 4, 2]) {
    await scene.add([`prioritized${rank}`], { priority: rank });
    await scene.add([`delayed${rank}`], { delay: rank * HOUR });
  }
  const other = scene.openQueue({}, `${scene.queue.name}-2`);
  for (const opts of [{}, { priority: 1 }, { delay: HOUR }]) await other.add("other", {}, opts);
}

export const LISTS: Scenarios = {
  async "each range of each list has the same jobs"(scene) {
    await fill(scene);
    const { queue } = scene;
    const getters = ["Waiting", "Prioritized", "Delayed", "Completed", "Failed"] as const;
    const seen: Record<string, string> = {};
    for (const range of ranges()) {
      const note = (call: string, names: string[]) => {
        seen[`${call} ${JSON.stringify(range)}`] = names.join();
      };
      for (const types of [...TYPES, ["failed", "wait", "delayed"] as JobType[], undefined]) {
        note(`${types} descending`, namesOf(await queue.getJobs(types, ...range)));
        note(`${types} ascending`, namesOf(await queue.getJobs(types, ...range, true)));
      }
      for (const type of getters) note(type, namesOf(await queue[`get${type}`](...range)));
    }
    return seen;
  },

  async "counts cover the types that are asked for, in this queue"(scene) {
    await fill(scene);
    const { queue } = scene;
    const { pass, passed } = gate();
    await next(
      scene.work(() => passed),
      "active",
    );
    const counts = {
      all: await queue.getJobCounts(),
      some: await queue.getJobCounts("wait", "failed", "active", "paused", "failed"),
      sums: [await queue.count(), await queue.getJobCountByTypes("completed", "delayed")],
      waiting: [await queue.getWaitingCount(), await queue.getPrioritizedCount()],
      ended: [await queue.getCompletedCount(), await queue.getFailedCount()],
      others: [await queue.getActiveCount(), await queue.getDelayedCount()],
    };
    pass();
    // Difference: without arguments there is a count of `paused`, as in BullMQ 5.
    return { ...counts, all: { paused: 0, ...counts.all } };
  },

  async "clean removes the oldest ended jobs, with a limit also as text"(scene) {
    await fill(scene);
    const { queue } = scene;
    const removed = [
      await queue.clean(HOUR, 0, "completed"),
      await queue.clean(0, 1, "completed"),
      await queue.clean(0, Object("2").valueOf(), "failed"),
    ];
    const left = namesOf(await queue.getJobs(["completed", "failed"]));
    return { removed: removed.map(({ length }) => length), left };
  },

  async "each range of a job's log has the same rows"(scene) {
    const { id = "" } = await scene.queue.add("logs", {});
    await scene.runDue(async (job) => {
      for (const row of numbered("row", 4)) await job.log(row);
    });
    const seen: Record<string, unknown> = {};
    for (const range of RANGES) {
      for (const asc of [true, false]) {
        seen[`${range} ${asc}`] = await scene.queue.getJobLogs(id, range[0], range[1], asc);
      }
    }
    return seen;
  },
};

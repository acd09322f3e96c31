/**
 * For the dashboard's page of a limit: finds the tasks that have waited longest for the limit, and
 * explains why the first of them does not start.
 */
import type { Store } from "../../store/store.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { listRunning } from "../../task/read/running-view.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { sampleSets, setsWithLimit } from "../limits/subqueue-sample.ts";
import { decodeWaiting, keysFirst, readEarliest } from "../queues/waiting-entry.ts";
import type { LimitWaiter, WhyReason } from "./reason.ts";
import { createJudge } from "./why-queue.ts";

const SHOWN_MAX = 10;

/** Returns the longest-waiting tasks, oldest first, and the reason of `why` for the first. */
export async function whyLimit(
  store: Store,
  now: number,
  limit: string,
): Promise<{ readonly first: readonly LimitWaiter[]; readonly reason: WhyReason | undefined }> {
  const sets = await setsWithLimit(store, limit);
  const longest = await keysFirst(async (keysOnly) => {
    const { subqueues } = await sampleSets(store, sets, { keysOnly });
    const waiting = subqueues.flatMap(({ heads }) => decodeWaiting(heads, { keysOnly }));
    return readEarliest(store, waiting, "readyAt", SHOWN_MAX);
  });
  const first = longest.flatMap(({ id, name, queue, readyAt, limits }) => {
    if (!id || readyAt === undefined) return [];
    const { key } = limits.find((each) => each.name === limit) ?? {};
    const since = new Date(readyAt);
    return [{ id, name, queue, key: key === undefined ? undefined : keyText(key), since }];
  });
  const task = first[0] && (await readTask(store, first[0].id));
  if (!task) return { first, reason: undefined };
  const running = await listRunning(store);
  const judge = createJudge(store, now, { workers: await readWorkers(store), running });
  return { first, reason: (await judge(task, limit))?.reason };
}

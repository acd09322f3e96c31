/** Who waits for a limit, and why the first of them does not start. */
import type { Store } from "../../store/store.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { listRunning } from "../../task/read/running-view.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { sampleKinds, subqueueKinds } from "../limits/subqueue-sample.ts";
import { earliest, keysFirst, waitingIn } from "../queues/waiting-entry.ts";
import type { LimitWaiter, WhyReason } from "./reason.ts";
import { createJudge } from "./why-queue.ts";

const SHOWN_MAX = 10;

/** Those that have waited for longest, and what keeps the first; a reason as `why` gives it. */
export async function whyLimit(
  store: Store,
  now: number,
  limit: string,
): Promise<{ readonly first: readonly LimitWaiter[]; readonly reason: WhyReason | undefined }> {
  const kinds = (await subqueueKinds(store)).filter(({ names }) =>
    names.split("+").includes(limit),
  );
  const longest = await keysFirst(async (keysOnly) => {
    const { subqueues } = await sampleKinds(store, kinds, keysOnly);
    const waiting = subqueues.flatMap(({ heads }) => waitingIn(heads, keysOnly));
    return earliest(store, waiting, "readyAt", SHOWN_MAX);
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

/**
 * When a worker starts, retries the paused workflows that it can run.
 *
 * A workflow is *paused* when its code cannot continue it, for example because the code no longer
 * matches the recorded steps. It is then tried again with a growing backoff, until a deploy fixes
 * it. A worker that starts may bring that fix, so it ends the backoff. It goes once through the
 * index of paused workflows (`paused/`), which is one empty read if there are none.
 */

import { pause, type Runtime } from "../base/async/loop.ts";
import { promotePart } from "../broker/moves/promote.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { readBounded } from "../store/bounded-reads.ts";
import type { Part } from "../store/part.ts";
import { pagesOf } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import type { RunnableTasks } from "../task/define/registry.ts";
import { PAUSED_RANGE, parseProblemKey } from "../task/keys/keyspace.ts";
import { takesFrom } from "../task/keys/names.ts";
import { readOr, readTask } from "../task/read/task-reader.ts";
import { waitsForFix } from "../task/records/current.ts";
import { decodeDue } from "../task/records/decode.ts";
import { positionOf } from "../task/records/position.ts";
import { REPLAY_BACKOFF_MS_MAX } from "../task/steps/paused.ts";

const WAKES_PER_SECOND = 100;

interface WakeDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly registry: Pick<RunnableTasks, "find">;
  readonly options: { readonly queues: readonly string[] };
}

/** Makes the paused workflows that this worker can run ready, each at most once. */
export async function wakePaused(deps: WakeDeps, signal: AbortSignal): Promise<void> {
  const { store, runtime } = deps;
  let startRevision: Revision | undefined;
  for await (const page of pagesOf(store, PAUSED_RANGE, { limit: WAKES_PER_SECOND })) {
    const since = startRevision ?? page.revision;
    startRevision = since;
    // A newer entry belongs to a workflow that has paused again since this pass began.
    const entries = page.entries.filter(({ modRevision }) => modRevision <= since);
    const found = await readBounded(store, entries, (entry, store) =>
      transactionsToWake({ ...deps, store }, entry),
    );
    const parts = found.flat();
    if (parts.length > 0) await commitEach(store, parts);
    if (page.more) await pause(runtime, (1_000 * parts.length) / WAKES_PER_SECOND, signal);
    if (signal.aborted) return;
  }
}

/**
 * The conditional transaction (`Part`) that queues the workflow of an index entry. The list is
 * empty if the workflow is no longer paused, or if this worker does not serve its type or queue.
 */
async function transactionsToWake(deps: WakeDeps, entry: Entry): Promise<Part[]> {
  const { store, runtime, registry, options } = deps;
  const listed = readOr(entry, decodeDue);
  if (!listed || !registry.find(listed.name)) return [];
  const task = await readTask(store, listed.id);
  if (!task || !waitsForFix(task.state)) return [];
  // Unless a mistake has paused it, a time beyond the longest backoff was set by an operator.
  const dueInMs = (parseProblemKey(entry.key)?.at ?? 0) - runtime.clock.now();
  if (dueInMs > REPLAY_BACKOFF_MS_MAX && task.state?.error?.code !== "STEP_MISUSED") return [];
  if (!takesFrom(options.queues, positionOf(task.spec, task.state).queue)) return [];
  return [promotePart(entry, task, runtime.clock.now())];
}

/**
 * Cancels the child tasks of steps that a workflow no longer needs, as after a lost race, a failure
 * or a cancel. Children that have ended stay as they are.
 *
 * A `ctx.run` has one child, whose id is the workflow's id plus the step's key. A `ctx.map` may
 * have thousands. Those that have not started are cancelled in batches, and the others one by one.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { releaseHolds } from "../../../broker/limits/held-permits.ts";
import { cancelledPart, cancelTask } from "../../../broker/moves/cancel.ts";
import { readRetention } from "../../../broker/moves/retention.ts";
import { commitUntilKnown } from "../../../coordination/commit-until-known.ts";
import type { StoredTask } from "../../../task/read/task-reader.ts";
import { currentState, waitsForFirstStart } from "../../../task/records/current.ts";
import { isFinal } from "../../../task/records/state.ts";
import type { Engine } from "../engine/step.ts";
import { readMapChildren } from "../map/map-results.ts";

/** Most tasks that are cancelled in one commit. */
const BATCH_MAX = 50;

/** Cancels the tasks of these steps, also those that are running. */
export async function cancelTasks(engine: Engine, keys: readonly string[]): Promise<void> {
  const { host, journal } = engine;
  const { store, runtime, attempt } = host;
  const reason = `Task ${attempt.id} is no longer waiting for it`;
  const cancel = (id: string) =>
    journal.withRetry(() => cancelTask(store, runtime, id, { reason }));
  await mapConcurrent(keys, async (key) => {
    if (!journal.mayHaveOpenTasks(key)) return; // All its children are known to have ended.
    // `journal.tasks` has the steps of `ctx.run`. Any other step with children is a map.
    if (journal.tasks.has(key)) await cancel(`${attempt.id}/${key}`);
    else await mapConcurrent(await cancelUnstarted(engine, key, reason), cancel);
  });
}

/** Cancels the tasks of a map that have not started. Returns the ids of the other open ones. */
export async function cancelUnstarted(
  engine: Engine,
  key: string,
  reason: string,
): Promise<string[]> {
  const { host, journal } = engine;
  const stillOpen: string[] = [];
  const batch: StoredTask[] = [];
  let mayKeepPermits = false;
  for await (const task of readMapChildren(host, key)) {
    // `stops` marks a child that keeps its permits after a failure, until the map has stopped.
    mayKeepPermits ||= task.spec.parent?.stops === 1;
    if (waitsForFirstStart(task.state)) batch.push(task);
    else if (!isFinal(currentState(task.spec, task.state).state)) stillOpen.push(task.id);
    const isFull = batch.length === BATCH_MAX;
    if (isFull) stillOpen.push(...(await cancelBatch(engine, batch.splice(0), reason)));
  }
  stillOpen.push(...(await cancelBatch(engine, batch, reason)));
  const releasePermits = () => releaseHolds(host.store, `${host.attempt.id}/${key}.`);
  if (mayKeepPermits) await journal.withRetry(releasePermits);
  return stillOpen;
}

/** Cancels unstarted tasks in one commit. Returns the ids of those that have changed meanwhile. */
async function cancelBatch({ host, journal }: Engine, tasks: StoredTask[], reason: string) {
  const { store, runtime, giveUp } = host;
  const [first] = tasks;
  if (!first) return [];
  const read = () => readRetention(store, first.spec, first.spec.queue);
  const { failedMs } = await journal.withRetry(read);
  // A child's end is guarded by its parent's revision. It would also notify the parent, which is
  // this very attempt, so leave out the parent's state.
  const { id, fence, rewriteRevision = fence } = host.attempt;
  const parent = { id, state: undefined, revision: rewriteRevision };
  const cancel = { reason, at: runtime.clock.now() };
  const parts = tasks.map((task) =>
    cancelledPart(task, currentState(task.spec, task.state), cancel, { failedMs, parent }),
  );
  const results = await commitUntilKnown(store, parts, runtime, giveUp);
  return tasks.filter((_, index) => !results[index]?.applied).map((task) => task.id);
}

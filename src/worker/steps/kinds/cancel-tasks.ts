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
import { readRetention } from "../../../broker/queues/queue-settings.ts";
import { commitUntilKnown } from "../../../coordination/commit-until-known.ts";
import type { StoredTask } from "../../../task/read/task-reader.ts";
import { currentState, isUnstarted } from "../../../task/records/current.ts";
import { isFinal } from "../../../task/records/state.ts";
import type { Engine } from "../engine/step.ts";
import { readMany } from "../map/map-results.ts";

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
    if (!journal.mayRun(key)) return;
    // `journal.tasks` has the steps of `ctx.run`. Any other step with children is a map.
    if (journal.tasks.has(key)) await cancel(`${attempt.id}/${key}`);
    else await mapConcurrent(await cancelUnstarted(engine, key, reason), cancel);
  });
}

/** Cancels the tasks of a map that have not started. Returns the ids of the other open ones. */
export async function cancelUnstarted(
  { host, journal }: Engine,
  key: string,
  reason: string,
): Promise<string[]> {
  const { store, runtime, giveUp } = host;
  const started: string[] = [];
  const cancelBatch = async (tasks: readonly StoredTask[]) => {
    const [first] = tasks;
    if (!first) return;
    const read = () => readRetention(store, first.spec, first.spec.queue);
    const { failedMs } = await journal.withRetry(read);
    const { id, heldAt, fence } = host.attempt;
    // Each part is the conditional transaction that cancels one child. Given no parent's state, it
    // is guarded by this attempt's hold on the parent, and does not notify the parent.
    const facts = { failedMs, parent: { id, state: undefined, revision: heldAt ?? fence } };
    const at = runtime.clock.now();
    const parts = tasks.map((task) =>
      cancelledPart(task, currentState(task.spec, task.state), { reason, at }, facts),
    );
    const results = await commitUntilKnown(store, parts, runtime, giveUp);
    for (const [index, { applied }] of results.entries()) {
      // The child has changed since it was read, so the caller must cancel it on its own.
      if (!applied) started.push(tasks[index]?.id as string);
    }
  };
  const waiting: StoredTask[] = [];
  let mayHoldPermits = false;
  for await (const task of readMany(host, key)) {
    // With `stops`, a failed child keeps its permits until the map has stopped. Free them below.
    mayHoldPermits ||= task.spec.parent?.stops === 1;
    if (isUnstarted(task.state)) waiting.push(task);
    else if (!isFinal(currentState(task.spec, task.state).state)) started.push(task.id);
    if (waiting.length === BATCH_MAX) await cancelBatch(waiting.splice(0));
  }
  await cancelBatch(waiting);
  const release = () => releaseHolds(store, `${host.attempt.id}/${key}.`);
  if (mayHoldPermits) await journal.withRetry(release);
  return started;
}

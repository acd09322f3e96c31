/** Ends the work on an attempt whose task a node has. The task stays running, to be adopted. */
import { encodeState } from "../../broker/moves/move-writes.ts";
import { commitHeld } from "../../coordination/commit-until-known.ts";
import { put, type Write } from "../../store/part.ts";
import { type Attempt, attemptHolds, indexedTask } from "../../task/attempt.ts";
import { formOf } from "../../task/form.ts";
import { taskKey } from "../../task/keyspace.ts";
import type { AttemptRun, AttemptRunWorld } from "./attempt-run.ts";

/**
 * Stores what an outcome would have included: progress, log and steps. Returns the attempt as it is
 * after that; `undefined` if it has lost its task.
 */
export async function handOver(
  run: AttemptRun,
  writes: readonly Write[],
  { store, world, giveUp }: AttemptRunWorld,
): Promise<Attempt | undefined> {
  const attempt = run.ending();
  const task = indexedTask(attempt, run.spec);
  // A first step would have to move the task to another batch. The replay finds it again.
  if (formOf(task, attempt.state) !== formOf(task, run.attempt.state)) return run.attempt;
  const witness = taskKey(attempt.id, "state");
  const state = { ...attempt.state, at: world.clock.now() };
  const part = {
    guards: [attemptHolds(attempt)],
    writes: [put(witness, encodeState(task, state)), ...writes],
    witness,
  };
  const heldAt = await commitHeld(store, part, world, giveUp);
  return heldAt === undefined ? undefined : { ...attempt, state, heldAt };
}

/**
 * Tasks with `atMostOnce`: once such a task has begun, nothing starts it again but a person.
 *
 * That it has begun is a record: `began` in its state, written before the handler is called, or an
 * agent's acceptance. A rescuer fails a task with `began` (`broker/moves/rescue.ts`).
 */
import type { Outcome } from "../../broker/moves/finish.ts";
import { encodeState } from "../../broker/moves/move-writes.ts";
import { outcomeUnknown } from "../../broker/moves/rescue.ts";
import { commitHeld } from "../../coordination/commit-until-known.ts";
import { put } from "../../store/part.ts";
import { type Attempt, attemptHolds, indexedTask } from "../../task/attempt.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { AttemptRun, AttemptRunWorld } from "./attempt-run.ts";

/**
 * Records that the task of an attempt begins.
 *
 * @throws the reason of the attempt's signal if it must stop, or has lost its task.
 */
export async function markBegun(run: AttemptRun, world: AttemptRunWorld): Promise<void> {
  await run.marked;
  if (!run.attempt.state.began && !run.aborted) await run.marks(marked(run, world));
  if (!run.attempt.state.began && !run.aborted) run.lose("start");
  run.signal.throwIfAborted();
  run.hasBegun = true;
}

async function marked(
  { attempt, spec }: AttemptRun,
  { store, world, giveUp }: AttemptRunWorld,
): Promise<Attempt | undefined> {
  const state = { ...attempt.state, began: 1 };
  const witness = taskKey(attempt.id, "state");
  const writes = [put(witness, encodeState(indexedTask(attempt, spec), state))];
  const part = { guards: [attemptHolds(attempt)], writes, witness };
  const heldAt = await commitHeld(store, part, world, giveUp);
  return heldAt === undefined ? undefined : { ...attempt, state, heldAt };
}

/** A failure in place of an outcome that would give back a task which has begun. */
export function onlyOnce(run: AttemptRun, outcome: Outcome): Outcome {
  if (outcome.kind !== "released" || !run.isSpent) return outcome;
  // A replay of a workflow repeats none of its steps, unless a function was cut off.
  if (run.workflow?.loop.rests) return outcome;
  const why = run.aborted === "preempted" ? "it was preempted" : "its worker stopped";
  return { kind: "failed", error: outcomeUnknown(run.attempt.ready, why), reason: "no-retry" };
}

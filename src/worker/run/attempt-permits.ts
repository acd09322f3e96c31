/**
 * A *permit* is a key in the store that lets one task run under a limit. Normally the commit that
 * ends an attempt deletes the task's permits. But an agent's method or a workflow's child task may
 * still be working then, and must still count against the limit. These functions change that commit
 * so that such permits are *held*, and free them when the work is over
 * (`broker/limits/held-permits.ts`).
 */
import { holdingPermits, releaseHolds } from "../../broker/limits/held-permits.ts";
import type { EndingCommit } from "../../broker/moves/finish.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Revision } from "../../store/store.ts";
import { hasSteps } from "../../task/records/current.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/**
 * A quick test of whether an outcome needs {@link holdingCommit}. False if the attempt has no
 * permits, or nothing that could need them after it.
 */
export function mayHoldPermits({ attempt, spec, agentCalls, workflow }: AttemptRun): boolean {
  const { permits, kept, accepted } = attempt.state;
  // This run has taken over the permits of the task's previous run.
  if (spec?.inherited) return true;
  // `kept` are permits that the task holds until it ends, also between attempts.
  if (!permits && !kept) return false;
  const isWorkflow = workflow || hasSteps(attempt.state);
  // `parent.stops`: a failure of this task stops a map, whose other tasks must not get its permits.
  return Boolean(agentCalls || accepted || isWorkflow || attempt.ready.parent?.stops);
}

/** Wraps `commit`, which ends the attempt, so that it frees no permit that is still needed. */
export function holdingCommit(
  run: AttemptRun,
  worker: AttemptRunDeps,
  commit: EndingCommit,
): EndingCommit {
  return async (ending) => {
    const { ready, state } = run.attempt;
    // Whether an agent still needs the permits. With `undefined`, `holdingPermits` asks the store.
    const calls = run.agentCalls || state.accepted ? run.agentCalls?.known : "none";
    const hold = () => holdingPermits(worker.store, { spec: ready, state, calls }, ending.part);
    const part = await untilAnswered(hold, worker.runtime, worker.giveUp);
    const result = await commit({ ...ending, part });
    // `holdingPermits` returns the same `part` (guards and writes) if it holds nothing.
    const mayHaveHeld = part !== ending.part || run.spec?.inherited;
    if (result.applied && mayHaveHeld) void releaseAfterCalls(run, worker, result.revision);
    return result;
  };
}

/**
 * Waits until the agents have finished the calls that began by revision `since`, and then frees the
 * task's held permits. The Beat would do that too, but later. Never rejects.
 */
export async function releaseAfterCalls(
  { attempt, agentCalls }: AttemptRun,
  { store }: AttemptRunDeps,
  since: Revision,
): Promise<void> {
  try {
    await agentCalls?.over(since);
    await releaseHolds(store, `${attempt.id}#`);
  } catch {
    // The Beat frees them.
  }
}

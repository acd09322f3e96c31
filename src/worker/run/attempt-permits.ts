/**
 * Normally the commit that ends an attempt deletes the task's permits. But an agent's method or a
 * workflow's child task may still be working then, and must still count against the limit. These
 * functions change that commit so that it holds such permits, and free them when the work is over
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
 * A quick test of whether an outcome needs {@link withPermitHolds}. False if the attempt has no
 * permits, or nothing that could need them after it.
 */
export function mayHoldPermits({ attempt, spec, agentCalls, workflow }: AttemptRun): boolean {
  const { permits, kept: permitsUntilEnd, accepted: acceptedCalls } = attempt.state;
  // This run has taken over the permits of the task's previous run.
  if (spec?.inherited) return true;
  if (!permits && !permitsUntilEnd) return false;
  const isWorkflow = workflow || hasSteps(attempt.state);
  // If this task's failure stops its `ctx.map`, a freed permit would start the map's next task
  // before the workflow has cancelled it.
  const mayStopMap = attempt.ready.parent?.stops;
  return Boolean(agentCalls || acceptedCalls || isWorkflow || mayStopMap);
}

/** Wraps `commit`, which ends the attempt, so that it frees no permit that is still needed. */
export function withPermitHolds(
  run: AttemptRun,
  worker: AttemptRunDeps,
  commit: EndingCommit,
): EndingCommit {
  return async (ending) => {
    const { ready, state } = run.attempt;
    // If only an earlier attempt has called an agent, `calls` is unknown and the store is asked.
    const hasCalledAgent = run.agentCalls || state.accepted;
    const calls = hasCalledAgent ? run.agentCalls?.openCalls : "none";
    const hold = () => holdingPermits(worker.store, { spec: ready, state, calls }, ending.part);
    const part = await untilAnswered(hold, worker.runtime, worker.giveUp);
    const result = await commit({ ...ending, part });
    // `holdingPermits` returns the same `part` if it holds nothing.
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
    await agentCalls?.untilCallsEnd(since);
    await releaseHolds(store, `${attempt.id}#`);
  } catch {
    // The Beat frees them.
  }
}

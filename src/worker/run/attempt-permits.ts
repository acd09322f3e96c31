/**
 * A task's permits normally go with the outcome of its attempt. These functions keep them while an
 * agent or a step still works under them (`broker/limits/held-permits.ts`).
 */
import { holdingPermits, releaseHolds } from "../../broker/limits/held-permits.ts";
import type { EndingCommit } from "../../broker/moves/finish.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Revision } from "../../store/store.ts";
import { hasSteps } from "../../task/records/current.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** False for an attempt that has no permits, or nothing that could need them after it. */
export function mayHoldPermits({ attempt, spec, agentCalls, workflow }: AttemptRun): boolean {
  const { permits, kept, accepted } = attempt.state;
  if (spec?.inherited) return true;
  if (!permits && !kept) return false;
  const isWorkflow = workflow || hasSteps(attempt.state);
  return Boolean(agentCalls || accepted || isWorkflow || attempt.ready.parent?.stops);
}

/** Commits an outcome so that it frees no permit which is still needed. */
export function holdingCommit(
  run: AttemptRun,
  worker: AttemptRunDeps,
  commit: EndingCommit,
): EndingCommit {
  return async (ending) => {
    const { ready, state } = run.attempt;
    const calls = run.agentCalls || state.accepted ? run.agentCalls?.known : "none";
    const hold = () => holdingPermits(worker.store, { spec: ready, state, calls }, ending.part);
    const part = await untilAnswered(hold, worker.runtime, worker.giveUp);
    const result = await commit({ ...ending, part });
    const holds = part !== ending.part || run.spec?.inherited;
    if (result.applied && holds) void releaseAfterCalls(run, worker, result.revision);
    return result;
  };
}

/** Frees the task's held permits sooner than the Beat would. Never rejects. */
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

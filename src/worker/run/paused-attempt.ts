/** Finds out whether the error of an attempt pauses its workflow; see `steps/engine/pause.ts`. */
import { isEtaskError } from "../../base/errors.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import { mayHaveHistory } from "../steps/engine/journal.ts";
import { pauseAfter } from "../steps/engine/pause.ts";
import type { AttemptRun } from "./attempt-run.ts";

/** Whether an attempt replays a workflow. */
export function isReplay({ attempt, spec, batch, workflow }: AttemptRun): boolean {
  if (workflow) return workflow.history.records.size > 0;
  return spec !== undefined && !spec.chunk && !batch && mayHaveHistory(attempt);
}

/** The outcome that pauses a replay, which may have thrown before its first step. Never rejects. */
export async function pausedAttempt(run: AttemptRun, error: unknown): Promise<Outcome | undefined> {
  const { journal } = run.steps;
  // The deploy may have changed the schema, which is applied before the history is read.
  if (!journal.isLoaded && isEtaskError(error) && error.code === "INVALID_INPUT") {
    await run.recall().catch(() => {});
  }
  if (!journal.isLoaded || journal.recordsOf("").size === 0) return undefined;
  return pauseAfter(run.workflow ?? run.beginWorkflow("", false), error);
}

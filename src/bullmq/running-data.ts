/** `updateData` in a processor. */
import type { AttemptCall, InvalidOptionsError } from "../index.ts";
import type { JobOwner, JobRun } from "./job.ts";
import { unsupported } from "./refusals.ts";
import { jobInputOf, pack } from "./stored-job.ts";

/** The error for a job that uses both. */
export function dataWithSteps(): InvalidOptionsError {
  return unsupported(
    "updateData together with job.ctx",
    "New data would change the idempotency keys of its steps. Keep what is done in " +
      "job.ctx.step, or else in the data.",
  );
}

/** Stores the data as it is now, after earlier calls. Rejects if the attempt has lost the job. */
export function updateRunning(owner: JobOwner, run: JobRun, given: unknown): Promise<void> {
  const call = run.ctx as AttemptCall;
  if (run.usesContext || call.hasRunSteps) throw dataWithSteps();
  const data = pack(given);
  const change = (input: unknown) => ({ ...jobInputOf(input), data });
  const update = Promise.resolve(run.updates).then(() =>
    owner.use(({ app }) => app.tasks.editRunning(call, change)),
  );
  run.updates = update.catch(() => {});
  return update;
}

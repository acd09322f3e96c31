/**
 * Jobs that must not run again after their Worker has died.
 *
 * A Worker takes quick jobs ahead of time, so a lost attempt does not show that the processor was
 * called. A Worker that {@link forbidsRestart} therefore records each begin first, as `atMostOnce`
 * does. The rescue requeues such a job, and notes in its history that it was cut off. As in BullMQ,
 * the Worker that takes it next fails it without calling the processor. So the failure has the
 * usual events and removal.
 *
 * With a `maxStalledCount` above 0, only a job that has used up its stalls pays for that record. A
 * Worker without the option leaves it to etask to fail a job that keeps crashing it
 * (`broker/moves/suspects.ts`). That spares the jobs beside it, which a count would fail too.
 */
import type { TaskView } from "../index.ts";
import { invalid } from "./refusals.ts";
import type { JobInput } from "./stored-job.ts";
import type { WorkerOptions } from "./types.ts";

/** BullMQ's reason for the failure of a stalled job. */
export const STALLED = "job stalled more than allowable limit";

const UNENDED = ["running", "worker-lost", "shutdown"];

/** Refuses what BullMQ refuses, such as the text "0". */
export function checkStalledCount({ maxStalledCount = 1 }: WorkerOptions): void {
  if (typeof maxStalledCount === "number" && !(maxStalledCount < 0)) return;
  throw invalid("maxStalledCount", "a number from 0", maxStalledCount);
}

/** Whether a job that has had so many `stalls` must not run again after another one. */
export function forbidsRestart(opts: WorkerOptions, input: JobInput, stalls: number): boolean {
  if (opts.skipStalledCheck) return true;
  return stalls + 1 > (opts.maxStalledCount ?? Infinity) && input.scheduler === undefined;
}

/** Whether the attempt before the running one was lost with its Worker. */
export function hasJustStalled({ attempts }: TaskView): boolean {
  return attempts.findLast(({ outcome }) => outcome !== "running")?.outcome === "worker-lost";
}

/** Whether an attempt was lost after its recorded begin, and no Worker has ended one since. */
export function wasCutOff({ attempts }: TaskView): boolean {
  const lastEnd = attempts.findLastIndex(({ outcome }) => !UNENDED.includes(outcome));
  return attempts.slice(lastEnd + 1).some(({ error }) => error?.code === "OUTCOME_UNKNOWN");
}

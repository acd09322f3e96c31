/** Counts the attempts of a task without steps, by what its handler has done. */
import { hadFault, isLost, isRescued } from "./faults.ts";
import type { Asked, Journal, Phase, Run, RunEnd, Task } from "./journal.ts";
import { isEnd, isWorkflow } from "./tasks.ts";

/** An attempt that has ended. */
export interface Attempt {
  readonly run: Run;
  /** The phase that has followed it. */
  readonly next: Phase;
  /** `unsure`: the worker may have given the task back before the handler's end. */
  readonly outcome: "success" | "snooze" | "failure" | "final" | "given back" | "unsure";
  /** The attempts that are used up after it: certainly, and possibly. */
  readonly used: { readonly min: number; readonly max: number };
}

/** The ended attempts of a task; none for a workflow, whose attempts belong to its steps. */
export function attemptsOf(journal: Journal, task: Task): Attempt[] {
  if (isWorkflow(task) || task.isChunk) return [];
  const attempts: Attempt[] = [];
  let [min, max] = [0, 0];
  for (const phase of task.phases) {
    const [run, { next }] = [phase.runs[0], phase];
    if (isEnd(phase) || run?.end?.is === "again") [min, max] = [0, 0];
    else if (run && next) {
      const outcome = outcomeOf(journal, run);
      if (outcome === "failure") min += 1;
      if (outcome === "failure" || outcome === "unsure") max += 1;
      attempts.push({ run, next, outcome, used: { min, max } });
    }
  }
  return attempts;
}

/** The longest wait that may follow this end of a handler or of a step's function. */
export function longestBackoffMs(
  end: RunEnd | undefined,
  { backoffsMs }: Pick<Asked, "backoffsMs">,
): number {
  return end && "ms" in end ? end.ms : Math.max(...backoffsMs.map(({ max }) => max));
}

function outcomeOf(journal: Journal, run: Run): Attempt["outcome"] {
  const { phase, process, end, asked } = run;
  const hasTimedOut = run.until - run.from >= (asked.timeoutMs?.hard ?? Number.NaN);
  if (isRescued(phase)) return "given back";
  // A handler that is still running at its hard timeout may fail, whatever has aborted it.
  if (end?.is === "abort" && end.reason !== "timeout") return hasTimedOut ? "unsure" : "given back";
  if (isLost(phase)) return "unsure";
  const isStopped = process.stopsAt <= Math.min(run.until, phase.until);
  if (isStopped || phase.task.isIdle || hadFault(journal, "restore", phase)) return "unsure";
  if (!end || run.until > phase.until) return "failure";
  // After a pause of the process, the handler's timer and that of the timeout fire together.
  if (hasTimedOut) return "unsure";
  if (end.is === "result") return "success";
  if (end.is === "final error") return "final";
  return end.is === "snooze" ? "snooze" : "failure";
}

/** Questions about one task of a journal. */
import type { Phase, Run, Task } from "./journal.ts";
import { atLeast, NEVER, type Span } from "./spans.ts";

/** The methods that let an ended task run again, or give it another end. */
export const REVIVALS: readonly string[] = ["retry", "retryMany", "resolve", "signalOrStart"];

/** Whether a phase is an end. */
export function isEnd({ state }: Pick<Phase, "state">): boolean {
  return state !== "scheduled" && state !== "pending" && state !== "running";
}

/** Whether the task's handler has requested any step. */
export function isWorkflow({ runs }: Task): boolean {
  return runs.some(({ steps }) => steps.length > 0);
}

/** The times from the task's creation, and from each manual retry, to its end. */
export function openSpans({ phases }: Task): Span[] {
  return atLeast(
    1,
    phases.filter((phase) => !isEnd(phase)),
  );
}

/** Whether the task was taken before this phase, and has not ended since. */
export function hasStarted(phase: Phase): boolean {
  const { phases } = phase.task;
  const before = phases.slice(0, phases.indexOf(phase));
  return before.findLast((each) => each.holder || isEnd(each))?.holder !== undefined;
}

/** When the task has first ended or was removed. */
export function firstEndOf(task: Task): number {
  return task.phases.find(isEnd)?.from ?? task.until;
}

/** When a handler executes: a workflow only in the functions of its steps. */
export function busySpans(run: Run): Span[] {
  const spans = isWorkflow(run.phase.task) ? run.steps.flatMap(({ works }) => works) : [run];
  return spans.map(({ from, until }) => ({ from, until: Math.min(until, run.process.until) }));
}

/** From the take of an attempt until it is recorded, and its code has ended. */
export function heldSpan({ from, until, runs }: Phase): Span {
  return { from, until: Math.max(until, ...runs.flatMap(busySpans).map((each) => each.until)) };
}

/** The earliest time at which the task expires or reaches its total timeout. */
export function deadlineOf({ order }: Task): number {
  const { expiresInMs = NEVER, totalTimeoutMs = NEVER } = order?.asked ?? {};
  return (order?.call.from ?? 0) + Math.min(expiresInMs, totalTimeoutMs);
}

/** The moment at which a phase, or anything else, begins. */
export function startOf({ from }: Span): Span {
  return { from, until: from };
}

/** The signal of a running handler aborts when its task is cancelled or replaced. */
import { callsOf } from "./calls.ts";
import { disturbances, hadFault, isLost, lateExcuse } from "./faults.ts";
import type { Journal, Process, Run, Task } from "./journal.ts";
import { covers, extended, NEVER, type Span, timeText } from "./spans.ts";
import { firstEndOf } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** A worker learns of a cancel within this time. Most handlers do not run much longer. */
const NOTICE_MS = 250;
/** The same after a fault, in addition to the worker's recovery. */
const AFTER_FAULT_MS = 750;
/** These faults concern one request or watch, and leave the others alone. */
const LOCAL_FAULTS = ["slow", "stale", "watchLag", "watchSilent"];
/** The watch and the reads by which a worker learns of a cancel. */
const NOTIFICATION = /(watch|read) signal\/|read .*#cancel/;

/** Judges each handler that was running at a cancel. */
export function checkAborts(journal: Journal, verdicts: Verdicts): void {
  for (const call of callsOf(journal, "cancel")) {
    // After a stale read, the answer may be about an earlier run.
    if (call.outcome !== "done" || hadFault(journal, "stale", call, call.process)) continue;
    const named = journal.tasks.filter(({ id }) => id === call.subject);
    for (const run of runsAt(named, call.from)) expectAbort(journal, run, call.until, verdicts);
  }
  for (const next of journal.tasks.filter(({ order }) => order?.asked.claim?.kind === "replace")) {
    const replaced = journal.tasks.filter((task) => isReplacedBy(task, next));
    for (const run of runsAt(replaced, next.from)) expectAbort(journal, run, next.from, verdicts);
  }
}

function isReplacedBy(task: Task, next: Task): boolean {
  const hasKey =
    task.name === next.name && task.order?.asked.claim?.key === next.order?.asked.claim?.key;
  return hasKey && task.from < next.from && next.from < firstEndOf(task);
}

function runsAt(tasks: readonly Task[], at: number): Run[] {
  return tasks.flatMap(({ runs }) =>
    runs.filter(({ phase }) => covers(phase, at) && !phase.isUndoing),
  );
}

function expectAbort(journal: Journal, run: Run, cancelledAt: number, verdicts: Verdicts): void {
  const { phase, process, abortedAt = NEVER } = run;
  const from = Math.max(cancelledAt, run.from);
  // The handler of a workflow that goes to sleep never returns.
  const endsAt = run.steps.length > 0 ? Math.min(run.until, phase.until) : run.until;
  const wait = { from, until: Math.min(abortedAt, endsAt, process.until, journal.endedAt) };
  verdicts.expect("cancel: signal", phase.task.id, wait.until - from <= NOTICE_MS, () => [
    `it was cancelled at ${timeText(from)}, and its signal had not aborted by ${timeText(wait.until)}`,
    isLost(phase) ? "lost worker" : lateExcuse(wait, NOTICE_MS, hindrances(journal, process)),
  ]);
}

function hindrances(journal: Journal, worker: Process): Span[] {
  const faults = journal.faults.filter(
    ({ kind, request = "" }) => !LOCAL_FAULTS.includes(kind) || NOTIFICATION.test(request),
  );
  const spans = disturbances({ ...journal, faults }, [worker], "watch");
  return spans.map((span) => extended(span, AFTER_FAULT_MS));
}

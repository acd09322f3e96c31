/** After a cancel, nothing new starts in a task or below it, and what runs there stops. */
import { callsOf, wasCalled } from "./calls.ts";
import { disturbances, isDisturbed, isLost, lateExcuse } from "./faults.ts";
import type { Call, Journal, Phase, Run, Task } from "./journal.ts";
import type { Rule } from "./manual.ts";
import { msOf } from "./options.ts";
import { covers, overlaps, type Span, timeText } from "./spans.ts";
import { isEnd, isWorkflow, openSpans, REVIVALS } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** A worker learns of a cancel, or records a task's end, within this time. */
const NOTICE_MS = 1_000;
const DEFAULT_GRACE_MS = 10_000;

/** A task, from the answer to its cancel or that of a workflow above it, until a manual retry. */
interface Cancelled extends Span {
  readonly journal: Journal;
  readonly task: Task;
  /** 0 for the task that the call has named. */
  readonly depth: number;
  readonly graceMs: number;
}

/** Judges each cancel that was confirmed for a task that had not ended. */
export function checkCancels(journal: Journal, verdicts: Verdicts): void {
  for (const call of callsOf(journal, "cancel").filter(({ outcome }) => outcome === "done")) {
    const task = journal.tasks.find((each) => each.id === call.subject && covers(each, call.from));
    const end = task?.phases.find((phase) => isEnd(phase) && phase.until >= call.from);
    if (!task || (end && end.from <= call.from)) continue;
    const until = Math.min(end?.until ?? task.until, journal.endedAt);
    const graceMs = graceOf(journal, task, call);
    if (until > call.until)
      checkFamily({ journal, task, from: call.until, until, depth: 0, graceMs }, verdicts);
  }
}

/** A cancel changes nothing if another has come first, also one by a workflow or a schedule. */
function graceOf(journal: Journal, task: Task, { until }: Call): number {
  const graces = callsOf(journal, "cancel")
    .filter(({ subject, from }) => subject === task.id && from <= until)
    .map(({ options }) => msOf(options.grace) ?? DEFAULT_GRACE_MS);
  const isOnlyByUsers = task.order !== undefined && task.order.asked.claim?.kind !== "replace";
  return Math.max(...graces, isOnlyByUsers ? 0 : DEFAULT_GRACE_MS);
}

function checkFamily(cancelled: Cancelled, verdicts: Verdicts): void {
  const { journal, task, depth, graceMs } = cancelled;
  if (isWorkflow(task)) checkFunctions(cancelled, verdicts);
  else checkAttempts(cancelled, verdicts);
  const below = { ...cancelled, depth: depth + 1, graceMs: Math.max(graceMs, DEFAULT_GRACE_MS) };
  for (const child of journal.tasks.filter(({ parent }) => parent === task)) {
    if (overlaps(child, cancelled)) checkFamily({ ...below, task: child }, verdicts);
  }
}

function checkAttempts(cancelled: Cancelled, verdicts: Verdicts): void {
  const { journal, task, depth, from } = cancelled;
  const rule: Rule = depth === 0 ? "cancel: task" : "cancel: children";
  const open = task.phases.filter((phase) => !isEnd(phase) && !phase.isUndoing);
  const isRetried = (until: number) =>
    depth > 0 && wasCalled(journal, task, REVIVALS, { from, until }) && "manual change";
  for (const phase of open.filter((each) => each.runs.length > 0 && isAfter(cancelled, each))) {
    verdicts.expect(rule, task.id, false, () => [
      `it has begun at ${timeText(phase.from)}, after the cancel of ${timeText(from)}`,
      isRetried(phase.from),
    ]);
  }
  // A manual retry begins its first phase at the moment at which the cancel ceases to count.
  const affected = open.filter((each) => overlaps(each, cancelled) && each.from < cancelled.until);
  for (const phase of affected) {
    const wait = { from, until: Math.min(phase.until, cancelled.until) };
    const ms = (depth + 1) * (cancelled.graceMs + NOTICE_MS) + NOTICE_MS;
    verdicts.expect(rule, task.id, wait.until - from <= ms, () => [
      `it was cancelled at ${timeText(from)}, and ${phase.state} until ${timeText(wait.until)}`,
      isRetried(wait.until) || delayOf(cancelled, phase, wait, ms),
    ]);
  }
}

/** Judges the functions of a workflow. Its other steps start nothing but children. */
function checkFunctions(cancelled: Cancelled, verdicts: Verdicts): void {
  const { journal, task, depth, from } = cancelled;
  const late = task.runs.flatMap((run) =>
    run.steps.flatMap(({ name, works }) =>
      works
        .filter((work) => !work.isUndo && isAfter(cancelled, work))
        .map((work) => ({ run, name, at: work.from })),
    ),
  );
  const wasOpen = openSpans(task).some((span) => overlaps(span, { from, until: from + NOTICE_MS }));
  if (wasOpen && late.length === 0) verdicts.expect("cancel: steps", task.id, true, () => [""]);
  for (const { run, name, at } of late) {
    const wait = { from, until: at };
    // A worker that has written to the store since the cancel knows of it, whatever the faults.
    const isKnown = isAfter(cancelled, run.phase) || followsRecord(cancelled, run, at);
    verdicts.expect("cancel: steps", task.id, !isKnown && at - from <= NOTICE_MS, () => [
      `its step ${name} has begun at ${timeText(at)}, after the cancel of ${timeText(from)}`,
      (depth > 0 && wasCalled(journal, task, REVIVALS, wait) && "manual change") ||
        (!isKnown && delayOf(cancelled, run.phase, wait, NOTICE_MS)),
    ]);
  }
}

function isAfter(cancelled: Cancelled, { from }: Span): boolean {
  return cancelled.from < from && from < cancelled.until;
}

/** Whether the handler had got the result of a function that was stored after the cancel. */
function followsRecord({ task, from }: Cancelled, { steps }: Run, at: number): boolean {
  const finished = steps.filter(({ kind, until }) => kind === "step" && until <= at);
  return finished.some(({ name, until }) =>
    task.records.some((record) => record.step === name && from < record.at && record.at <= until),
  );
}

/** A task stops in its own worker. After a loss, or below a workflow, any process may be needed. */
function delayOf({ journal, depth }: Cancelled, phase: Phase, wait: Span, ms: number) {
  const { holder } = phase;
  if (depth > 0 || !holder) return isDisturbed(journal, wait) && "slow store";
  if (isLost(phase) || holder.process.until <= wait.until) return "lost worker";
  return lateExcuse(wait, ms, disturbances(journal, [holder.process]));
}

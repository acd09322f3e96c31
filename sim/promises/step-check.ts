/** A finished step is not repeated. It is undone once if its workflow fails, and else never. */
import { longestBackoffMs } from "./attempts.ts";
import { callsOf, wasCalled } from "./calls.ts";
import { clockExcuse, hadFault, isLost, ROUNDING_MS } from "./faults.ts";
import type { Journal, Phase, Run, Step, Task, Work } from "./journal.ts";
import type { Excuse } from "./manual.ts";
import { byStart, type Span, timeText } from "./spans.ts";
import { deadlineOf, firstEndOf, isEnd, REVIVALS } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** A call of a function, with the request of the run in which it was made. */
interface StepWork extends Work {
  readonly step: Step;
}

/** Judges the steps of each workflow. */
export function checkSteps(journal: Journal, verdicts: Verdicts): void {
  for (const task of journal.tasks.filter(({ isChunk }) => !isChunk)) {
    const all = task.runs.flatMap(({ steps }) => steps);
    for (const steps of Map.groupBy(all, ({ round, name }) => `${round} ${name}`).values()) {
      checkRepeats(journal, task, steps, verdicts);
      checkTries(journal, task, steps, verdicts);
      checkUndoneOnce(journal, task, steps, verdicts);
    }
    const end = task.phases.find(isEnd);
    if (end) checkAllUndone(journal, end, verdicts);
  }
}

function worksOf(steps: readonly Step[], isUndo: boolean): StepWork[] {
  const works = steps.flatMap((step) => step.works.map((work) => ({ ...work, step })));
  return works.filter((work) => work.isUndo === isUndo).sort(byStart);
}

/** A step has finished when a handler has got its result. */
function checkRepeats(journal: Journal, task: Task, steps: readonly Step[], verdicts: Verdicts) {
  const finished = steps.find(({ kind, result }) => kind === "step" && result !== undefined);
  if (!finished) return;
  const keys = worksOf(steps, false).flatMap((work) =>
    work.from <= finished.until ? work.key : [],
  );
  const replays = steps.filter(({ run }) => run.phase.from > finished.until);
  for (const replay of replays) {
    const [work] = worksOf([replay], false);
    const since = { from: finished.from, until: replay.from };
    verdicts.expect("steps: repeat", task.id, !work, () => [
      `its step ${replay.name} had finished at ${timeText(finished.until)}, and has run again`,
      work?.key !== keys.at(-1) && wasCalled(journal, task, REVIVALS, since) && "manual change",
    ]);
  }
}

/** Each step has the attempts of its policy. A try that a crash interrupts does not count. */
function checkTries(journal: Journal, task: Task, steps: readonly Step[], verdicts: Verdicts) {
  const life = { from: task.from, until: firstEndOf(task) };
  const tries = worksOf(steps, false).filter(({ from }) => from < life.until);
  const isRetried = () => wasCalled(journal, task, ["edit", ...REVIVALS], life) && "manual change";
  let used = 0;
  for (const [index, { step, end, until }] of tries.entries()) {
    if (end?.is !== "error" || isInterrupted(journal, step.run)) continue;
    used += 1;
    const { attempts, backoffsMs } = step.retry;
    const next = tries[index + 1];
    const hasFailed = steps.some((it) => it.code === "STEP_FAILED" && it.until <= life.until);
    const isTooLate = until + longestBackoffMs(end, step.retry) >= deadlineOf(task);
    const isRight = next ? used < attempts : !hasFailed || tries.length >= attempts;
    verdicts.expect("attempts: step", task.id, isRight, () => [
      `its step ${step.name} has had ${tries.length} tries instead of ${attempts}`,
      isRetried() || (!next && isTooLate && "total timeout"),
    ]);
    if (!next) continue;
    const earlyMs = until + (backoffsMs[used - 1]?.min ?? 0) - next.from;
    verdicts.expect("time: backoff", task.id, earlyMs <= ROUNDING_MS, () => [
      `its step ${step.name} was tried again ${timeText(earlyMs)} ms early`,
      isRetried() || clockExcuse(journal, { from: until, until: next.from }, earlyMs),
    ]);
  }
}

/** Whether an attempt may have ended before it could record what its steps had done. */
function isInterrupted(journal: Journal, { phase, process }: Run): boolean {
  const isStopped = process.stopsAt <= phase.until || phase.task.isIdle;
  return isLost(phase) || isStopped || hadFault(journal, "restore", phase);
}

function checkUndoneOnce(journal: Journal, task: Task, steps: readonly Step[], verdicts: Verdicts) {
  const undos = worksOf(steps, true);
  for (const [index, undo] of undos.entries()) {
    const before = undos[index - 1];
    const isRepeat = before?.end?.is === "result" && before.key === undo.key;
    verdicts.expect("steps: undo", task.id, !isRepeat, () => [
      `its step ${undo.step.name} was undone again at ${timeText(undo.from)}`,
      (before && interruptionOf(journal, before)) || (isOfLostAttempt(undo) && "interruption"),
    ]);
  }
}

/** A worker that was paused goes on with its attempt until it learns that it has lost the task. */
function isOfLostAttempt({ step, from }: StepWork): boolean {
  const { phase } = step.run;
  return isLost(phase) && phase.until <= from;
}

/** An undo that has returned may be unrecorded, unless its attempt has gone on with another. */
function interruptionOf(journal: Journal, undo: StepWork): Excuse | false {
  const { phase, steps } = undo.step.run;
  if (hadFault(journal, "restore", phase)) return "restore";
  const isAbandoned = phase.until < undo.until && phase.next?.isUndoing;
  if (isAbandoned && !phase.isUndoing) return "undo in a race";
  const hasGoneOn = worksOf(steps, true).some(({ from }) => from > undo.until);
  const isCut = isInterrupted(journal, undo.step.run) || endsWithoutUndos(journal, phase);
  return isCut && !hasGoneOn && "interruption";
}

function endsWithoutUndos(journal: Journal, { task, until }: Phase): boolean {
  return callsOf(journal, "cancel").some(
    ({ subject, options, from }) =>
      options.undo === false && from <= until && `${task.id}/`.startsWith(`${subject}/`),
  );
}

/** Judges the first end of a workflow by the steps of its last round. */
function checkAllUndone(journal: Journal, end: Phase, verdicts: Verdicts): void {
  const { task } = end;
  const runs = task.runs.filter(({ phase }) => phase.from < end.from);
  const all = runs.flatMap((run) => run.steps);
  const steps = all.filter(({ round }) => round === all.at(-1)?.round);
  const life: Span = { from: task.from, until: end.from };
  const isSkipped = end.code === "UNDO_FAILED" || endsWithoutUndos(journal, end);
  const last = runs.at(-1);
  // After its result, a workflow starts over for an unread signal of `signalOrStart`.
  const hasStartedOver =
    last?.end?.is === "again" || (last?.end?.is === "result" && last.phase.next !== end);
  if (isSkipped || hasStartedOver) return;
  const undos = worksOf(steps, true);
  const owed = steps.filter(({ hasUndo, result }) => hasUndo && result !== undefined);
  const excuse = () =>
    (hadFault(journal, "deploy", { from: 0, until: end.from }) && "deploy") ||
    (wasCalled(journal, task, ["resolve", "edit"], life) && "manual change");
  for (const name of new Set(owed.map((step) => step.name))) {
    const isUndone = undos.some((undo) => undo.step.name === name && undo.end?.is === "result");
    verdicts.expect("steps: undo", task.id, isUndone !== (end.state === "succeeded"), () => [
      `it has ended as ${end.state}, and its step ${name} is ${isUndone ? "" : "not "}undone`,
      excuse(),
    ]);
  }
  const unsure = steps.filter(({ undoIfUnsure }) => undoIfUnsure && end.state !== "succeeded");
  for (const [name, requests] of Map.groupBy(unsure, (step) => step.name)) {
    const begun = Math.max(...startsOf(journal, requests).filter((at) => at < end.from));
    if (begun < 0) continue;
    const isUndone = undos.some((it) => it.step.name === name && it.until >= begun);
    verdicts.expect("steps: unsure", task.id, isUndone, () => [
      `it has ended as ${end.state} without undoing its step ${name} of ${timeText(begun)}`,
      excuse() || (hadFault(journal, "restore", life) && "restore"),
    ]);
  }
  for (const run of runs) checkUndoOrder(run, task, verdicts);
}

/** When a step's function or child task has begun, unless its attempt was already over. */
function startsOf(journal: Journal, requests: readonly Step[]): number[] {
  return requests.flatMap(({ run, name, works, from }) => {
    const { task } = run.phase;
    const children = journal.tasks.filter(
      ({ parent, id }) => parent === task && id === `${task.id}/${name}`,
    );
    const ofChildren = children
      .filter((child) => !hasUndoneItsResult(child))
      .flatMap(({ runs }) => runs.filter((each) => each.from >= from));
    const ofFunction = works.filter((work) => !work.isUndo && work.from < run.phase.until);
    return [...ofFunction, ...ofChildren].map((each) => each.from);
  });
}

/** Rule 8: a child that returns after a cancel undoes itself, so its outcome is not in doubt. */
function hasUndoneItsResult({ runs, phases }: Task): boolean {
  const last = runs.findLast(({ phase }) => !phase.isUndoing);
  return last?.end?.is === "result" && phases.some(({ state }) => state === "cancelled");
}

function checkUndoOrder({ steps, hasRace, until }: Run, task: Task, verdicts: Verdicts): void {
  const undos = worksOf(steps, true).filter(({ from }) => !hasRace || from >= until);
  for (const [index, undo] of undos.entries()) {
    const before = undos[index - 1];
    if (!before || before.step === undo.step) continue;
    const isReaction =
      before.until <= undo.from && steps.indexOf(undo.step) < steps.indexOf(before.step);
    verdicts.expect("steps: undo", task.id, isReaction, () => [
      `the undo of ${undo.step.name} has begun after that of ${before.step.name}, or beside it`,
    ]);
  }
}

/** No more handlers run or start than their limits, their worker and their queue allow. */
import { valuesIn } from "./calls.ts";
import { clockExcuse, disturbances, hadFault, lateExcuse, ROUNDING_MS } from "./faults.ts";
import type { Journal, Limit, Run } from "./journal.ts";
import type { Excuse } from "./manual.ts";
import {
  type LimitNumber,
  limitNumbers,
  limitPauses,
  queuePauses,
  queueSlots,
  semaphoreOf,
  typePauses,
} from "./settings.ts";
import { byStart, covers, NEVER, overlaps, timeText } from "./spans.ts";
import { busySpans, hasStarted, isEnd, isWorkflow, startOf } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

const SETTING_MS = 500;
const RECORDING_MS = 250;

/** A call of a handler under a limit. */
interface Use {
  readonly run: Run;
  readonly limit: Limit;
}

/** A use, with all earlier ones of its semaphore, and the numbers that may have applied to it. */
interface Start extends Use {
  readonly earlier: readonly Use[];
  readonly numbers: readonly (LimitNumber & { readonly from: number })[];
  /** Since when only these numbers have applied. */
  readonly since: number;
}

/** Judges each start of a handler. */
export function checkLimits(journal: Journal, verdicts: Verdicts): void {
  const runs = journal.tasks.flatMap((task) => task.runs).sort(byStart);
  const firsts = runs.filter((run) => run === run.phase.runs[0]);
  const all = firsts.flatMap((run) => run.phase.limits.map((limit) => ({ run, limit })));
  for (const uses of Map.groupBy(all, ({ limit }) => semaphoreOf(limit)).values()) {
    const { limit: first } = uses[0] as Use;
    const possible = limitNumbers(journal, first);
    const pauses = limitPauses(journal, first).is;
    for (const [index, { run, limit }] of uses.entries()) {
      const { phase } = run;
      const numbers = possible
        .filter((each) => overlaps(each, { from: phase.from, until: run.from }))
        .map(({ value, from }) => ({ ...value, from }));
      const since = Math.max(0, ...possible.map(({ until }) => (until < run.from ? until : 0)));
      const start = { run, limit, earlier: uses.slice(0, index), numbers, since };
      if (limit.kind === "running") checkRunning(journal, start, verdicts);
      if (limit.kind === "unfinished") checkUnfinished(start, verdicts);
      if (limit.kind === "starts") checkRate(journal, start, verdicts);
      if (pauses.length === 0 || (limit.kind === "unfinished" && hasStarted(run.phase))) continue;
      const pause = pauses.find((each) => covers(each, phase.from + ROUNDING_MS));
      verdicts.expect("limits: pause", phase.task.id, !pause || pause.from > phase.from, () => [
        `it was taken at ${timeText(phase.from)}, while ${semaphoreOf(limit)} was paused`,
        pause && clockExcuse(journal, pause, pause.until - phase.from),
      ]);
    }
  }
  checkQueues(journal, firsts, verdicts);
  checkTypes(journal, verdicts);
  checkSlots(journal, firsts, verdicts);
}

function mostOf(numbers: readonly LimitNumber[]): number {
  return Math.max(...numbers.map(({ count }) => count));
}

function isBusy(run: Run, at: number): boolean {
  return busySpans(run).some((span) => covers(span, at));
}

function hasLease({ phase }: Run, at: number): boolean {
  return phase.holder !== undefined && phase.holder.lease.until > at;
}

function checkRunning(journal: Journal, start: Start, verdicts: Verdicts): void {
  const { run, limit, earlier, numbers } = start;
  const others = earlier.map((use) => use.run).filter((other) => isBusy(other, run.from));
  verdicts.expect("limits: running", run.phase.task.id, others.length < mostOf(numbers), () => {
    const live = [run, ...others].filter((each) => hasLease(each, run.from));
    const ids = others.map(({ phase }) => phase.task.id);
    return [
      `at ${timeText(run.from)} it starts under ${semaphoreOf(limit)} beside ${ids}`,
      ((!live.includes(run) || live.length <= mostOf(numbers)) && "lost worker") ||
        (hadFault(journal, "restore", startOf(run)) && "restore"),
    ];
  });
}

function checkUnfinished({ run, limit, earlier, numbers }: Start, verdicts: Verdicts): void {
  if (hasStarted(run.phase)) return;
  const { task, from } = run.phase;
  const isUnfinished = ({ run: { phase } }: Use) => {
    const since = phase.task.phases.filter((each) => each.from >= phase.from && each.from <= from);
    const keeps = since.every(
      (each) =>
        !isEnd(each) &&
        each.limits.some((its) => semaphoreOf(its) === semaphoreOf(limit)) &&
        each.runs.every(({ end }) => end?.is !== "again"),
    );
    return phase.task !== task && phase.task.until > from && since.length > 0 && keeps;
  };
  const others = new Set(earlier.filter(isUnfinished).map((use) => use.run.phase.task.id));
  verdicts.expect("limits: unfinished", task.id, others.size < mostOf(numbers), () => [
    `at ${timeText(from)} it starts under ${semaphoreOf(limit)} beside ${[...others]}`,
  ]);
}

/** A workflow resumes for free, and its steps replace its cost. */
function costOf({ run, limit }: Use): number {
  return limit.cost !== undefined && isWorkflow(run.phase.task) ? 0 : (limit.cost ?? 1);
}

function checkRate(journal: Journal, start: Start, verdicts: Verdicts): void {
  const { run, limit, earlier, numbers, since } = start;
  if (costOf(start) === 0) return;
  // A refund frees capacity for later starts. A higher real cost may be stored too late to stop
  // them.
  const paid = (use: Use) =>
    Math.min(costOf(use), (use === start ? NEVER : use.run.realCost) ?? NEVER);
  const earlyBy = ({ count, perMs = 0, from }: Start["numbers"][number]) => {
    // A number answers only for the starts since it was set.
    const counted = [...earlier.filter((use) => use.run.phase.from > Math.max(since, from)), start];
    const units = counted.flatMap((use) => Array<number>(paid(use)).fill(use.run.from));
    // A start must come a whole period after the one that is `count` starts before it.
    return (units.at(-count - 1) ?? -perMs) + perMs - run.from;
  };
  const earlyMs = Math.min(...numbers.map(earlyBy));
  verdicts.expect("limits: starts", run.phase.task.id, earlyMs <= ROUNDING_MS, () => [
    `at ${timeText(run.from)} it starts ${timeText(earlyMs)} ms too soon for ${semaphoreOf(limit)}`,
    clockExcuse(journal, { from: run.from - 2 * (limit.perMs ?? 0), until: run.from }, earlyMs),
  ]);
}

function checkQueues(journal: Journal, runs: readonly Run[], verdicts: Verdicts): void {
  for (const [queue, its] of Map.groupBy(runs, ({ phase }) => phase.queue)) {
    const pauses = queuePauses(journal, queue);
    if (!pauses.some(({ value }) => value)) continue;
    for (const { phase } of its) {
      const mayBeOpen = valuesIn(pauses, startOf(phase)).includes(false);
      verdicts.expect("limits: pause", phase.task.id, mayBeOpen, () => [
        `it was taken at ${timeText(phase.from)}, while its queue was paused`,
      ]);
    }
  }
}

/** A worker gives back what it has taken during a pause, so this judges takes without a run too. */
function checkTypes(journal: Journal, verdicts: Verdicts): void {
  for (const [name, tasks] of Map.groupBy(journal.tasks, (task) => task.name)) {
    const pauses = typePauses(journal, name);
    if (!pauses.some(({ value }) => value)) continue;
    for (const phase of tasks.flatMap(({ phases }) => phases).filter(({ holder }) => holder)) {
      const mayBeOpen = valuesIn(pauses, startOf(phase)).includes(false);
      verdicts.expect("limits: pause", phase.task.id, mayBeOpen, () => [
        `it was taken at ${timeText(phase.from)}, while its type was paused`,
      ]);
    }
  }
}

function usesSlot(run: Run, at: number): boolean {
  return covers(run, at) && covers(run.phase, at);
}

/** A zombie loses its slot a moment before the end of its attempt is recorded. */
function zombieExcuse(
  journal: Journal,
  busy: readonly Run[],
  at: number,
  most: number,
): Excuse | false {
  // If the store is slow, an aborted handler may end before that record lands.
  const isZombie = ({ until, abortedAt = NEVER, phase, process }: Run) =>
    (until > phase.until || abortedAt <= at) &&
    lateExcuse({ from: at, until: phase.until }, RECORDING_MS, disturbances(journal, [process]));
  return busy.filter((run) => !isZombie(run)).length <= most && "zombie";
}

/** A batch has one slot, and a workflow lends its own. */
function checkSlots(journal: Journal, runs: readonly Run[], verdicts: Verdicts): void {
  const single = runs.filter((run) => !run.isBatched && !isWorkflow(run.phase.task));
  for (const its of Map.groupBy(single, ({ process }) => process.name).values()) {
    for (const { from, process, phase } of its) {
      const busy = its.filter((run) => usesSlot(run, from));
      verdicts.expect("limits: slots", phase.task.id, busy.length <= process.slots, () => [
        `at ${timeText(from)}, ${process.name} runs ${busy.length} tasks in ${process.slots} slots`,
        zombieExcuse(journal, busy, from, process.slots) ||
          (hadFault(journal, "restore", startOf(phase)) && "restore"),
      ]);
      // A new setting reaches the worker through a watch.
      const lately = { from: phase.from - SETTING_MS, until: from };
      const most = Math.max(...valuesIn(queueSlots(journal, phase.queue), lately));
      if (most === NEVER) continue;
      const ofQueue = busy.filter((run) => run.phase.queue === phase.queue);
      const { length } = ofQueue;
      verdicts.expect("limits: slots", phase.task.id, length <= most, () => [
        `at ${timeText(from)}, ${process.name} runs ${length} tasks of a queue that allows ${most}`,
        zombieExcuse(journal, ofQueue, from, most) ||
          lateExcuse(lately, SETTING_MS / 2, disturbances(journal, [process])),
      ]);
    }
  }
}

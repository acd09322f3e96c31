/** Tasks start by priority, then age. Keys go round-robin, and alternate with plain tasks. */
import { callsOf, effectOf, valuesIn } from "./calls.ts";
import {
  type Capacity,
  HANDOFF_MS,
  isSuspect,
  PROMPT_MS,
  servingSpan,
  UNRESPONSIVE_MS,
} from "./capacity.ts";
import { clockExcuse, isLost, ROUNDING_MS } from "./faults.ts";
import type { Call, Journal, Limit, Phase, Process, Task } from "./journal.ts";
import type { Excuse, Rule } from "./manual.ts";
import { limitNumbers, semaphoreOf } from "./settings.ts";
import { extended, longest, overlaps, type Span, timeText, within } from "./spans.ts";
import { hasStarted, isWorkflow, startOf } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** Tasks that leave a queue within this time may look like the takes of two workers. */
const AT_ONCE_MS = 1_000;
/** Takes that are sent together may arrive in any order. */
const TOGETHER_MS = 15;
/** With several workers, a task may be passed by those that are "a few seconds" younger. */
const APPROXIMATE_MS = 5_000;

/** A take, and a task of the same queue that its worker has left although it could start it. */
interface Pass {
  readonly taken: Phase;
  readonly left: Phase;
  readonly worker: Process;
  /** From when the task could start, until the take. */
  readonly waited: Span;
  /** When each worker has first left the task out of order. Shared by all its passes. */
  readonly firstPassed: Map<Process, number>;
}

/** Judges each take against each task that it leaves waiting. */
export function checkOrder(capacity: Capacity, verdicts: Verdicts): void {
  const chosen = capacity.takes.filter(({ runs, task }) => runs.length > 0 && !task.isIdle);
  const takesByQueue = Map.groupBy(chosen, ({ queue }) => queue);
  for (const left of capacity.waits) {
    const firstPassed = new Map<Process, number>();
    const passes = (takesByQueue.get(left.queue) ?? [])
      .flatMap((it) => passOf(capacity, it, left))
      .map((pass) => ({ ...pass, firstPassed }));
    const equal = passes.filter(({ taken }) => taken.priority === left.priority);
    for (const pass of passes) {
      if (pass.taken.priority === left.priority) checkAge(capacity, pass, verdicts);
      else checkPriority(capacity, pass, verdicts);
    }
    // Between keyed and plain tasks, a batch counts as one.
    const turns = equal.filter(({ taken }) => !taken.runs[0]?.hasJoinedBatch);
    checkRoundRobin(capacity, "turns: kinds", turns, (phase) => [String(isPlain(phase))], verdicts);
    const keyed = equal.filter(({ taken }) => !isPlain(taken) && !isPlain(left));
    checkRoundRobin(capacity, "turns: keys", keyed, keysOf, verdicts);
  }
}

function passOf(capacity: Capacity, taken: Phase, left: Phase): Omit<Pass, "firstPassed">[] {
  const at = taken.from;
  if (!taken.holder || at < left.from + PROMPT_MS || at > left.until - TOGETHER_MS) return [];
  // A task that joins a batch needs no slot.
  if (taken.runs[0]?.isBatched && taken.task.name !== left.task.name) return [];
  const worker = taken.holder.process;
  // A take shows that permits were free, unless its task had them already.
  const hadCapacity = needsSamePermits(taken, left) && !mayHaveKeptPermits(taken);
  const spans = hadCapacity ? capacity.unpaused(left) : capacity.allowed(left);
  return within(servingSpan(worker, left.task), spans)
    .filter(({ from, until }) => from + PROMPT_MS <= at && at + TOGETHER_MS <= until)
    .map(({ from }) => ({ taken, left, worker, waited: { from, until: at } }));
}

/** A task that has started keeps its `unfinished` permits, unless a signal has restarted it. */
function neededLimits(phase: Phase): Limit[] {
  return phase.limits.filter(
    ({ kind }) => kind !== "unfinished" || !hasStarted(phase) || isRestarted(phase),
  );
}

function isRestarted({ task, from }: Phase): boolean {
  const last = task.phases.findLast((each) => each.holder && each.from < from);
  return (
    last?.runs.at(-1)?.end?.is === "result" &&
    !isLost(last) &&
    !last.next?.isUndoing &&
    isWorkflow(task)
  );
}

/** A restart keeps them if its limits stay the same. Then it starts like a plain task. */
function mayHaveKeptPermits(phase: Phase): boolean {
  return phase.limits.some(({ kind }) => kind === "unfinished") && isRestarted(phase);
}

function semaphoresOf(phase: Phase): string {
  return neededLimits(phase).map(semaphoreOf).join();
}

function needsSamePermits(taken: Phase, left: Phase): boolean {
  return (
    taken.limits.every(({ cost }) => cost === undefined) &&
    semaphoresOf(taken) === semaphoresOf(left)
  );
}

/** All keys under which a task may be served. The order of its limits plays no part. */
function keysOf(phase: Phase): string[] {
  return neededLimits(phase)
    .filter(({ kind, key }) => kind === "ready" || key !== undefined)
    .map(semaphoreOf)
    .sort();
}

function isPlain(phase: Phase): boolean {
  return keysOf(phase).length === 0;
}

function checkPriority(capacity: Capacity, pass: Pass, verdicts: Verdicts): void {
  const { taken, left, waited } = pass;
  if (hasPeers(capacity, pass) && waited.until - waited.from < UNRESPONSIVE_MS) return;
  verdicts.expect("order: priority", left.task.id, taken.priority > left.priority, () => [
    `at ${timeText(taken.from)}, ${taken.task.id} has passed it with a lower priority`,
    excuseFor(capacity, pass),
  ]);
}

function checkAge(capacity: Capacity, pass: Pass, verdicts: Verdicts): void {
  const { taken, left } = pass;
  if (isPlain(left) ? kindsAlternate(capacity, pass) : semaphoresOf(taken) !== semaphoresOf(left))
    return;
  const youngerMs = enqueuedAt(capacity, taken.task) - left.from;
  const isOlder = youngerMs <= ROUNDING_MS && !wasSentLater(capacity, pass);
  verdicts.expect("order: age", left.task.id, isOlder, () => {
    const isExact =
      needsSamePermits(taken, left) &&
      neededLimits(left).some(
        ({ kind, count }) => count === 1 && ["running", "unfinished"].includes(kind),
      );
    const isClose =
      youngerMs <= APPROXIMATE_MS ||
      isLeftToPeer(capacity, pass) ||
      hasJustGotPermit(pass) ||
      (isPlain(left) && kindsAlternate(capacity, pass, APPROXIMATE_MS));
    return [
      `at ${timeText(taken.from)}, ${taken.task.id} has passed it, ${timeText(youngerMs)} ms younger`,
      (!isExact && isClose && hasPeers(capacity, pass) && "several workers") ||
        excuseFor(capacity, pass) ||
        ageExcuse(capacity, pass),
    ];
  });
}

/** Another worker has just taken a task with the same permits, and is first for the next one. */
function isLeftToPeer(capacity: Capacity, { taken, left, worker }: Pass): boolean {
  const isJustBefore = ({ from }: Phase) => taken.from - PROMPT_MS <= from && from <= taken.from;
  const isOfPeer = (take: Phase) =>
    take.holder?.process !== worker &&
    isJustBefore(take) &&
    semaphoresOf(take) === semaphoresOf(left);
  return semaphoresOf(left) !== "" && capacity.takes.some(isOfPeer);
}

/**
 * A freed permit is left to the first worker of its subqueue for a moment, even if that is dead.
 */
function hasJustGotPermit({ taken, left, waited }: Pass): boolean {
  const isRecent = waited.from > left.from && waited.until - waited.from < UNRESPONSIVE_MS;
  return isRecent && semaphoresOf(left) !== "" && semaphoresOf(left) !== semaphoresOf(taken);
}

/** A task's age is by the clock of its caller. */
function ageExcuse(capacity: Capacity, { taken, left }: Pass): Excuse | false {
  const youngerMs = enqueuedAt(capacity, taken.task) - left.from;
  return clockExcuse(capacity.journal, { from: 0, until: taken.from }, youngerMs);
}

/** A keyed task may pass a plain one while any keyed task is older than that. */
function kindsAlternate(capacity: Capacity, { taken, left }: Pass, slackMs = ROUNDING_MS): boolean {
  const recently = { from: taken.from - PROMPT_MS, until: taken.from };
  const isOlder = (wait: Phase) =>
    overlaps(wait, recently) &&
    wait.queue === left.queue &&
    !isPlain(wait) &&
    enqueuedAt(capacity, wait.task) <= left.from + slackMs;
  return !isPlain(taken) && capacity.waits.some(isOlder);
}

/** The tasks of one process are in the order of its calls, and of each list. */
function wasSentLater({ journal: { orders } }: Capacity, { taken, left }: Pass): boolean {
  const [one, other] = [taken.task.order, left.task.order];
  if (!one || !other || one.call.process !== other.call.process) return false;
  const isDirect = left === left.task.phases[0] && !other.call.options.tx && !other.asked.claim;
  // Only calls for the same limits have an order while they overlap.
  const isOrdered = other.call.until <= one.call.from || semaphoresOf(taken) === semaphoresOf(left);
  return isDirect && isOrdered && orders.indexOf(one) > orders.indexOf(other);
}

/**
 * While a task waits and nothing starts that shares a group with it, the tasks of no other groups
 * are served twice.
 */
function checkRoundRobin(
  capacity: Capacity,
  rule: Rule,
  passes: readonly Pass[],
  groupsOf: (phase: Phase) => string[],
  verdicts: Verdicts,
): void {
  const left = passes[0]?.left;
  if (!left) return;
  const own = groupsOf(left);
  const mayBeOwn = (phase: Phase) =>
    groupsOf(phase).some((group) => own.includes(group)) ||
    (isPlain(left) && mayHaveKeptPermits(phase));
  const ownWaits = capacity.waits.filter((wait) => wait.queue === left.queue && mayBeOwn(wait));
  const ownStarts = ownWaits.map(({ until }) => until);
  const others = passes.filter(
    ({ taken }) =>
      !mayBeOwn(taken) && !mayHaveKeptPermits(taken) && !isOlderAndPlain(capacity, taken, left),
  );
  const byGroup = Map.groupBy(others, ({ taken, worker }) => `${worker.name} ${groupsOf(taken)}`);
  for (const its of byGroup.values()) {
    for (const [index, pass] of its.entries()) {
      const { taken, waited } = pass;
      const from = its[index - weightOf(capacity, pass)]?.taken.from;
      // A key without waiting tasks leaves the round-robin, and rejoins it by age.
      const waitedSince = taken.task.phases.find(({ next }) => next === taken)?.from ?? taken.from;
      if (from === undefined || from < Math.max(waited.from, waitedSince + TOGETHER_MS)) continue;
      const wasServed = ownStarts.some(
        (at) => from - TOGETHER_MS <= at && at <= taken.from + TOGETHER_MS,
      );
      verdicts.expect(rule, left.task.id, wasServed, () => {
        const lastServed = Math.max(waited.from, ...ownStarts.filter((at) => at < from));
        const firstPass = its.find((each) => each.taken.from >= lastServed)?.taken.from ?? from;
        const isShort = from - firstPass <= APPROXIMATE_MS;
        return [
          `it has waited from ${timeText(from)} to ${timeText(taken.from)}, while ` +
            `${keysOf(taken).join() || "tasks without a key"} had two turns, up to ${taken.task.id}`,
          (isShort && hasPeers(capacity, pass) && "several workers") ||
            (rule === "turns: keys" && hasWaitedForBudget(capacity, taken) && "reserved budget") ||
            (rule === "turns: keys" && from === firstPass && lostTurn(ownWaits, from)) ||
            excuseFor(capacity, pass, from) ||
            (isPlain(taken) && ageExcuse(capacity, pass)),
        ];
      });
    }
  }
}

/** A key loses one turn if its last two tasks left the queue together, and without a start. */
function lostTurn(waits: readonly Phase[], before: number): Excuse | false {
  const ended = waits.filter(({ until }) => until < before).sort((a, b) => b.until - a.until);
  const [last, previous] = ended;
  if (!last || !previous || last.next?.holder || previous.next?.holder) return false;
  return last.until - previous.until <= AT_ONCE_MS && "cancelled tasks";
}

function hasWaitedForBudget(capacity: Capacity, taken: Phase): boolean {
  const wait = taken.task.phases.find(({ next }) => next === taken);
  const hasCost = taken.limits.some(({ cost }) => cost !== undefined);
  return hasCost && wait !== undefined && longest(capacity.allowed(wait)) < longest([wait]);
}

/** Such a task goes first, however many there are. */
function isOlderAndPlain(capacity: Capacity, taken: Phase, left: Phase): boolean {
  return isPlain(taken) && enqueuedAt(capacity, taken.task) <= left.from + ROUNDING_MS;
}

/** The earliest time from which a task's age may count. A child has that of its workflow. */
function enqueuedAt(capacity: Capacity, task: Task): number {
  const { id, parent, order, tick } = task;
  if (parent) return enqueuedAt(capacity, parent);
  if (tick) return tick.at - capacity.journal.epochMs;
  const { journal } = capacity;
  const call = order?.call ?? triggerOf(journal, task);
  const mayHaveCreated = ({ subject, from }: Call) => subject === id && from <= task.from;
  return (call ?? journal.calls.find(mayHaveCreated))?.from ?? 0;
}

/** The first call that may have created a triggered run of a schedule. */
function triggerOf(journal: Journal, task: Task): Call | undefined {
  return callsOf(journal, "schedules.trigger").find(
    (call) =>
      task.id.startsWith(`${call.subject}@`) && overlaps(effectOf(journal, call), startOf(task)),
  );
}

/** The tasks that a key starts each time it is served. */
function weightOf({ journal }: Capacity, { taken, waited }: Pass): number {
  const numbers = taken.limits
    .filter(({ kind }) => kind === "ready")
    .flatMap((fair) => valuesIn(limitNumbers(journal, fair), waited));
  return Math.max(1, ...numbers.map(({ count }) => count));
}

function hasPeers(capacity: Capacity, { left, worker, waited }: Pass): boolean {
  return capacity
    .workersOf(left)
    .some((peer) => peer !== worker && peer.leases.some((lease) => overlaps(lease, waited)));
}

function excuseFor(capacity: Capacity, pass: Pass, since = pass.taken.from): Excuse | false {
  const { left, worker, taken } = pass;
  if (isSuspect(left) || isSuspect(taken)) return "crashing task";
  const span = { from: since, until: taken.from };
  if (capacity.mayLeave(worker, left)) {
    const leftAt = pass.firstPassed.get(worker) ?? since;
    pass.firstPassed.set(worker, leftAt);
    if (since - leftAt <= HANDOFF_MS + PROMPT_MS) return "retry elsewhere";
  }
  if (capacity.disturbed(worker, left).some((it) => overlaps(it, span))) return "slow store";
  const lacksStart = capacity.margins(left).some((it) => overlaps(extended(it, PROMPT_MS), span));
  return lacksStart && !needsSamePermits(taken, left) && "start margin";
}

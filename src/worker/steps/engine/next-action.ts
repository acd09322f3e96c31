/**
 * Decides what a workflow does next, from the states of its steps. The engine's loop calls
 * `nextAction`, performs the action, and calls it again. Nothing is read or written here.
 *
 * The first of these that applies is chosen:
 * 1. Check the inputs of new steps.
 * 2. Replay: deliver the next recorded event. Nothing starts meanwhile.
 * 3. Pause the workflow if its code does not fit the history (a "divergence").
 * 4. Start new `ctx.step`s and maps.
 * 5. Choose one new event, record it, and deliver it.
 * 6. Start the retries of steps that are due.
 * 7. Create child tasks and wait. If nothing happens for long enough, put the task to sleep.
 *
 * A cancelled workflow, and the replay that collects a workflow's undos, have their own order.
 *
 * An "event" is the end of a step, and to "deliver" it is to settle the step's promise. A step is
 * `open` while it waits for a task or signal, `arrived` once the store has that, and `ended` once
 * its event is recorded. `step-state.ts` has all states, and this folder's README the rules.
 */

import { SPACE_POLL_MS } from "../../../broker/space/space-gauge.ts";
import type { Revision } from "../../../store/store.ts";
import { compare, END, following } from "../../../task/steps/history-position.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { UndoReplay } from "../kinds/undo-replay.ts";
import type { Divergence } from "./divergence.ts";
import type { RecordedStep } from "./divergence-records.ts";
import type { Step } from "./step.ts";
import type { StepEvent, StepState } from "./step-state.ts";

/** What the decision needs to know of the attempt. */
export interface RunStatus {
  /** The position of the last delivered event. */
  readonly last: Position;
  /** Events up to here were delivered by an earlier call, or have been recorded as the next one. */
  readonly historyEnd: Position;
  /** The revision at which this attempt began. Lower revisions are from earlier attempts. */
  readonly fence: Revision;
  /** Whether all records are stored, some wait for a write, or a write is under way. */
  readonly journal: "saved" | "queued" | "writing";
  /** A `ctx.step` runs, or other work in the background. */
  readonly isWorking: boolean;
  readonly isCancelled: boolean;
  /** Set while the handler is replayed for the undos of its steps. */
  readonly undoReplay: Pick<UndoReplay, "needsHandler" | "shouldDeliver" | "isLate"> | undefined;
  /** The worker is stopping, or has to give the task back. */
  readonly isStopping: boolean;
  /** The worker has lost its lease, so not even child tasks may be created. */
  readonly hasLostLease: boolean;
  /** The store is too full for another step. */
  readonly lacksSpace: boolean;
  /** When the handler last stopped waiting. */
  readonly wokeAt: number;
  /** Reads are known to show all that was stored before this time, by whichever process. */
  readonly caughtUpAt: number;
  /** How much longer the handler may stay in memory without any change. */
  msUntilSleep(): number;
  /**
   * How much longer an event at `position` must be held back, for a branch that is doing I/O before
   * a step that once came before this event. `END` stands for any new event.
   */
  holdMs(position: Position): number;
  /** The history is only replayed: nothing is written or started. */
  readonly isDry: boolean;
  /** The divergence that pauses the workflow, unless the handler ends it within `graceMs`. */
  divergence(): (Divergence & { readonly graceMs: number }) | undefined;
  /** Whether a `ctx.since` is recorded as true, although this code has taken the other path. */
  hasUnusedSince(): boolean;
}

/** What the loop is to do. With `freesSlot`, the handler first gives up its slot in the worker. */
export type Action =
  | { readonly do: "check" | "start" | "read"; readonly steps: readonly Step[] }
  | { readonly do: "start tasks"; readonly steps: readonly Step[]; readonly freesSlot: boolean }
  /** Records the step's end: by its timer, or by the arrival of its signal or result. */
  | { readonly do: "record"; readonly step: Step; readonly cause: "timer" | "arrival" }
  /** A timer that is stored again comes after all events that are stored so far. */
  | { readonly do: "deliver" | "store timer again"; readonly step: Step }
  /** Waits until something changes, at most for `ms`. */
  | { readonly do: "wait"; readonly ms: number; readonly freesSlot: boolean }
  /** Before a pause, waits at most `ms` for the handler to request the step that it skipped. */
  | { readonly do: "wait for skipped"; readonly ms: number }
  /** Reads whether a signal has come for a recorded wait that the handler has skipped. */
  | { readonly do: "read signal"; readonly wait: RecordedStep }
  | ({ readonly do: "pause" } & Divergence)
  /** Makes sure that the next reads show all that has been stored so far. */
  | { readonly do: "catch up" }
  | { readonly do: "flush" | "set unused since to false" | "begin undos" }
  /** These end the attempt. `discard` releases the task without storing the handler's requests. */
  | { readonly do: "sleep" | "release" | "discard" | "cancel" };

type InState<Is extends StepState["is"]> = Step & { readonly state: { readonly is: Is } };

const FLUSH: Action = { do: "flush" };
const WAIT = waitFor(Number.POSITIVE_INFINITY);

/** Returns the next action. `all` has the steps that are not closed, in the order of request. */
export function nextAction(all: readonly Step[], run: RunStatus, now: number): Action {
  if (run.isCancelled) return afterCancel(all, run);
  const unchecked = inState(all, "new");
  if (unchecked.length > 0) return { do: "check", steps: unchecked };
  if (run.undoReplay) return beforeUndo(all, run);
  // A step `isLost` if its branch has lost a race. It still gets the events of the history.
  const steps = all.filter(({ isLost }) => !isLost);
  const replayAction = replay(all, steps, run);
  // Recording a race's winner adds to the history, so first check that the code still fits it.
  if (replayAction && replayAction.do !== "record") return replayAction;
  return (
    handleDivergence(steps, run) ??
    endDryRun(steps, run) ??
    correctSince(run) ??
    replayAction ??
    startNew(steps, run) ??
    nextEvent(steps, run, now) ??
    startRetries(steps, run, now) ??
    idle(steps, run, now)
  );
}

/** Whether the handler waits for a step. A race does not count: its branches may do anything. */
export function waitsForSteps(steps: Iterable<Step>): boolean {
  for (const { kind, interest, isLost } of steps) {
    if (interest === "awaited" && kind !== "race" && !isLost) return true;
  }
  return false;
}

/**
 * Delivers the next recorded event, since these come before anything new. Or records the winner of
 * a race in which a branch has settled. If the last event has caused that (`isReaction`), the race
 * ends directly after it, unless a recorded event already has that position.
 */
function replay(all: readonly Step[], steps: readonly Step[], run: RunStatus): Action | undefined {
  const decided = inState(steps, "decided");
  const race = decided.find(({ state }) => state.isReaction) ?? decided[0];
  const recordRace = race && ({ do: "record", step: race, cause: "arrival" } as const);
  const step = firstEnded(all);
  if (!step || compare(step.state.position, run.historyEnd) > 0) return recordRace;
  const isNext = compare(step.state.position, following(run.last)) <= 0;
  if (race?.state.isReaction && !isNext) return recordRace;
  const ms = run.holdMs(step.state.position);
  return ms === 0 ? { do: "deliver", step } : (recordRace ?? waitFor(ms));
}

/**
 * The workflow pauses only after the handler has got every stored event and running steps have
 * ended, since either may make it request the step that it has skipped.
 */
function handleDivergence(steps: readonly Step[], run: RunStatus): Action | undefined {
  const divergence = run.divergence();
  if (!divergence) return undefined;
  const ended = firstEnded(steps);
  if (ended) return deliverOrWait(ended, run);
  if (run.isWorking) return WAIT;
  if (run.isStopping) return { do: "discard" };
  const { timedOutWait, graceMs } = divergence;
  if (timedOutWait) return { do: "read signal", wait: timedOutWait };
  return graceMs > 0 ? { do: "wait for skipped", ms: graceMs } : { do: "pause", ...divergence };
}

/** A dry run ends when the handler has got every stored event, and waits for another one. */
function endDryRun(steps: readonly Step[], run: RunStatus): Action | undefined {
  if (!run.isDry) return undefined;
  // A dry run records no winner, and the race's losers would get no further event. So stop here.
  if (inState(steps, "decided").length > 0) return { do: "discard" };
  const ended = firstEnded(steps);
  if (ended) return deliverOrWait(ended, run);
  const ms = run.holdMs(END);
  if (ms > 0) return waitFor(ms);
  return waitsForSteps(steps) ? { do: "discard" } : WAIT;
}

/** Corrects the answer of a `ctx.since` before the first step of the other path is stored. */
function correctSince(run: RunStatus): Action | undefined {
  return run.hasUnusedSince() ? { do: "set unused since to false" } : undefined;
}

/**
 * Starts the `ctx.step`s and maps that are ready, before the next event is chosen. If a child task
 * was requested before one of them, the child tasks are created first.
 */
function startNew(steps: readonly Step[], run: RunStatus): Action | undefined {
  const ready = inState(steps, "ready");
  const inProcess = ready.filter(({ kind }) => kind !== "task");
  const action = start(inProcess, run);
  const firstTask = ready.findIndex(({ kind }) => kind === "task");
  const lastInProcess = ready.findLastIndex(({ kind }) => kind !== "task");
  if (action?.do !== "start" || firstTask < 0 || firstTask > lastInProcess) return action;
  const tasks = ready.filter(({ kind }) => kind === "task");
  return { do: "start tasks", steps: tasks, freesSlot: false };
}

/**
 * Starts steps once the deadlines of earlier ones are stored, unless the worker is stopping. In a
 * full store the handler waits in memory, which writes nothing.
 */
function start(steps: readonly Step[], run: RunStatus): Action | undefined {
  if (steps.length === 0 || run.isStopping) return undefined;
  if (run.journal !== "saved") return FLUSH;
  return run.lacksSpace ? waitFor(SPACE_POLL_MS) : { do: "start", steps };
}

/**
 * Chooses the next new event, in the order in which things happened: the result or signal with the
 * lowest revision, or a timer that was due before that.
 */
function nextEvent(steps: readonly Step[], run: RunStatus, now: number): Action | undefined {
  // A write under way may become the earliest event.
  if (run.journal === "writing") return FLUSH;
  const ended = firstEnded(steps);
  // A result that a manual retry has kept is older than anything that could be recorded now. So
  // deliver it before any signal is consumed.
  const isKept = ended && compare(ended.state.position, run.last) < 0;
  if (isKept && run.holdMs(ended.state.position) === 0) return { do: "deliver", step: ended };

  const arrived = inState(steps, "arrived").filter(isWanted);
  const candidates = ended ? [ended, ...arrived] : arrived;
  const first = least(candidates, (one, other) => one.state.revision - other.state.revision);
  const timerStep = timerBefore(first?.state, steps);
  const due = timerStep?.timer?.due ?? Number.POSITIVE_INFINITY;
  const isDue = due <= now;
  // A timer wins if the reads show no event, so they must not be older than its due time.
  const mayMissEvent = isDue && !first && run.caughtUpAt < due;
  if (mayMissEvent && inState(steps, "open").some(isWanted)) return { do: "catch up" };
  // First read the steps that were last seen before the candidate: one may have ended earlier.
  const read = first
    ? readStale(steps, { revision: first.state.revision })
    : readStale(steps, { time: isDue ? due : 0 });
  if (read) return read;
  // The event's timestamp is after the timer's due time, but the timer is not due yet. So the
  // event's writer has a clock that is ahead. The event is already here, so it came first.
  if (timerStep && first && !isDue) return { do: "store timer again", step: timerStep };

  const step = isDue ? timerStep : first;
  if (!step) return undefined;
  const isRecorded = step === ended;
  if (run.holdMs(isRecorded ? ended.state.position : END) > 0) return undefined;
  if (isRecorded) return { do: "deliver", step };
  return { do: "record", step, cause: isDue ? "timer" : "arrival" };
}

/** The step whose timer is due first. With an event, it must be both stored and due before that. */
function timerBefore(
  event: Pick<StepEvent, "revision" | "time"> | undefined,
  steps: readonly Step[],
): Step | undefined {
  const before = steps.filter(
    ({ timer }) => timer && (!event || (timer.due < event.time && timer.storedAt < event.revision)),
  );
  return least(before, (one, other) => (one.timer?.due ?? 0) - (other.timer?.due ?? 0));
}

/** Open steps are read first, because an event may make the next try of a step needless. */
function startRetries(steps: readonly Step[], run: RunStatus, now: number): Action | undefined {
  const due = inState(steps, "paused").filter(({ state }) => state.until <= now);
  const time = Math.max(0, ...due.map(({ state }) => state.until));
  return readStale(steps, { time }) ?? start(due, run);
}

/**
 * Decides when no event can be delivered: creates child tasks, waits, requeues the task, or sleeps.
 * Child tasks are created only now, so that several of them, or the sleep, can share a commit.
 */
function idle(steps: readonly Step[], run: RunStatus, now: number): Action {
  const heldBack = firstEnded(steps);
  const holdMs = Math.max(run.holdMs(END), heldBack ? run.holdMs(heldBack.state.position) : 0);
  const isBusy = run.isWorking || holdMs > 0 || !waitsForSteps(steps);
  // A `deferred` step can start only in another attempt, so the task must be requeued.
  const mustRequeue = run.isStopping || inState(steps, "deferred").length > 0;
  const maySleep = !isBusy && !mustRequeue;
  // If a step's database refuses it, sleep at once: `etask tasks why` and findings see that refusal
  // only in the state of a sleeping task.
  const isRefused = inState(steps, "paused").some(({ state }) => state.failing?.blocked);
  const msUntilSleep = maySleep && !isRefused ? run.msUntilSleep() : 0;
  if (maySleep && msUntilSleep === 0) {
    // The store refuses the sleep unless the steps are as they were read.
    return readStale(steps, { time: Math.min(run.wokeAt, now) }) ?? { do: "sleep" };
  }

  if (run.journal !== "saved") return FLUSH;
  const tasks = inState(steps, "ready").filter(({ kind }) => kind === "task");
  if (tasks.length > 0 && !run.hasLostLease) {
    // One of the children may get the slot.
    return { do: "start tasks", steps: tasks, freesSlot: msUntilSleep > 0 };
  }
  if (!isBusy && mustRequeue) return { do: "release" };
  const dues = steps.map(({ state, timer }) => (state.is === "paused" ? state.until : timer?.due));
  const delays = [holdMs, msUntilSleep, ...dues.map((due = now) => due - now)];
  return { do: "wait", ms: Math.min(...delays.filter((ms) => ms > 0)), freesSlot: !isBusy };
}

/**
 * Decides after a cancel. Only the results of `ctx.step`s that ended in this attempt are still
 * delivered, and the races that they decide. When the handler waits for anything else, the attempt
 * ends.
 */
function afterCancel(all: readonly Step[], run: RunStatus): Action {
  const steps = all.filter(({ isLost }) => !isLost);
  const isDeliverable = ({ kind, state }: InState<"ended">) =>
    state.revision > run.fence &&
    (kind === "race" || (kind === "function" && "value" in state.result));
  const step = firstEnded(inState(steps, "ended").filter(isDeliverable));
  const [race] = inState(steps, "decided");
  if (race && step?.kind !== "race") return { do: "record", step: race, cause: "arrival" };
  if (step && !wouldOvertakeHistory(step, steps, run)) return deliverOrWait(step, run);
  return !run.isWorking && waitsForSteps(all.filter(isWanted)) ? { do: "cancel" } : WAIT;
}

/** A cancel may stop a replay halfway, and no new event may take the position of a recorded one. */
function wouldOvertakeHistory(step: Step, steps: readonly Step[], run: RunStatus): boolean {
  const first = firstEnded(steps);
  if (!first || first === step) return false;
  return first.state.revision < run.fence && compare(first.state.position, run.historyEnd) <= 0;
}

/**
 * Decides in the replay that lets the handler register its undos. Delivers the recorded history,
 * and then results that came after the failure or cancel. Before the undos begin, it waits for
 * branches that may still be on their way to a step.
 */
function beforeUndo(all: readonly Step[], run: RunStatus): Action {
  const ended = inState(all, "ended");
  const inTime = ended.filter(({ key, state }) => !run.undoReplay?.isLate(key, state));
  const replayAction = replay(inTime, [], run);
  if (replayAction) return replayAction;
  const isDeliverable = ({ key, state, isLost }: InState<"ended">) =>
    !isLost && run.undoReplay?.shouldDeliver(key, state);
  const step = firstEnded(inTime.filter(isDeliverable)) ?? firstEnded(ended.filter(isDeliverable));
  if (step) return deliverOrWait(step, run);
  const holdMs = run.holdMs(END);
  if (holdMs > 0) return waitFor(holdMs);
  if (run.undoReplay?.needsHandler && !waitsForSteps(all)) return WAIT;
  return handleDivergence([], run) ?? { do: run.isDry ? "discard" : "begin undos" };
}

/** Reads the open steps that were last read before `revision` or `time`, or never (revision 0). */
function readStale(steps: readonly Step[], { revision = 1, time = 0 }): Action | undefined {
  const stale = inState(steps, "open").filter(
    (step) => isWanted(step) && (step.state.seenAt < revision || step.state.seenTime < time),
  );
  return stale.length > 0 ? { do: "read", steps: stale } : undefined;
}

function deliverOrWait(step: InState<"ended">, run: RunStatus): Action {
  const ms = run.holdMs(step.state.position);
  return ms === 0 ? { do: "deliver", step } : waitFor(ms);
}

function waitFor(ms: number): Action {
  return { do: "wait", ms, freesSlot: false };
}

/** False for a wait that has lost a race, which must not consume a signal. */
function isWanted({ kind, interest }: Step): boolean {
  return kind !== "signal" || interest !== "no longer";
}

function inState<Is extends StepState["is"]>(steps: readonly Step[], is: Is): InState<Is>[] {
  return steps.filter((step): step is InState<Is> => step.state.is === is);
}

/** Of the steps that have ended, the one whose event comes first in the history. */
function firstEnded(steps: readonly Step[]): InState<"ended"> | undefined {
  const ended = inState(steps, "ended");
  return least(ended, (one, other) => compare(one.state.position, other.state.position));
}

/** The item that a stable sort would put first. */
function least<T>(items: readonly T[], order: (one: T, other: T) => number): T | undefined {
  let first: T | undefined;
  for (const item of items) if (!first || order(item, first) < 0) first = item;
  return first;
}

/**
 * Decides what a workflow does next, from the states of its steps. The engine's loop calls
 * `nextAction`, performs the action, and calls it again. Nothing is read or written here.
 *
 * The first of these that applies is chosen:
 * 1. Check the inputs of new steps.
 * 2. Replay: deliver the next recorded event. Nothing starts meanwhile.
 * 3. Pause the workflow if its code has diverged from the history.
 * 4. Start new functions (`ctx.step`) and maps.
 * 5. Choose one new event, record it, and deliver it.
 * 6. Start the retries of steps that are due.
 * 7. Create child tasks and wait. If nothing happens for long enough, put the task to sleep.
 *
 * A cancelled workflow, and the replay that collects a workflow's undos, have their own order.
 *
 * An "event" is the end of a step, and to "deliver" it is to settle the step's promise. A step is
 * `open` while it waits for a task or signal, `arrived` once the store has that, and `ended` once
 * its event is recorded. A race is `decided` when a branch has settled. A step `isLost` if its
 * branch has lost a race. An event is "held" while a replay waits for a branch to finish its own
 * I/O. The numbered rules are in `worker/steps/engine/README.md`.
 */

import type { Revision } from "../../../store/store.ts";
import { compare, END, following } from "../../../task/steps/history-position.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { UndoReplay } from "../kinds/undo-replay.ts";
import type { Divergence } from "./divergence.ts";
import type { RecordedStep } from "./divergence-records.ts";
import type { Step } from "./step.ts";
import type { StepEvent, StepState } from "./step-state.ts";

/** What the decision needs to know of a step. */
export type StepStatus = Pick<Step, "key" | "kind" | "state" | "timer" | "interest" | "isLost">;

/** What the decision needs to know of the attempt. */
export interface RunStatus {
  /** The position of the last delivered event. */
  readonly last: Position;
  /** Events up to here were delivered by an earlier call, or have been recorded as the next one. */
  readonly historyEnd: Position;
  /** The revision at which the attempt took the task. Lower revisions are from earlier attempts. */
  readonly fence: Revision;
  /**
   * Whether all records are stored. `queued`: some wait for a write. `writing`: one is under way.
   */
  readonly journal: "saved" | "queued" | "writing";
  /** A function runs, or other work in the background. */
  readonly isWorking: boolean;
  readonly isCancelled: boolean;
  /** Set while the handler is replayed for the undos of its steps. */
  readonly undoReplay: Pick<UndoReplay, "needsHandler" | "delivers" | "isLate"> | undefined;
  /** The worker is stopping, or has to give the task back. */
  readonly isStopping: boolean;
  /** The worker has lost its lease, so not even child tasks may be created. */
  readonly hasLostLease?: boolean;
  /** When the handler last stopped waiting. */
  readonly wokeAt: number;
  /** How much longer the handler may stay awake without any change. */
  restMs(): number;
  /**
   * How much longer an event at `position` is held, because a branch has yet to request a step that
   * came before this event in an earlier call. `END` stands for any new event.
   */
  holdMs(position: Position): number;
  /** The history is only replayed: nothing is written or started. */
  readonly isDry?: boolean;
  /** The divergence that pauses the workflow, unless the handler ends it within `holdMs`. */
  divergence?(): (Divergence & { readonly holdMs: number }) | undefined;
  /** Whether a `ctx.since` is recorded as true, although this code has taken the other path. */
  hasUnusedMarker?(): boolean;
}

/** What the loop is to do. */
export type Action<S> =
  | { readonly do: "check" | "start"; readonly steps: readonly S[] }
  /**
   * With `rests`, the handler frees its slot first, so that one of these child tasks may get it.
   */
  | { readonly do: "start tasks"; readonly steps: readonly S[]; readonly rests: boolean }
  | { readonly do: "read"; readonly steps: readonly S[] }
  /** Records the step's end: by its timer, or by the arrival of its signal or result. */
  | { readonly do: "record"; readonly step: S; readonly cause: "timer" | "arrival" }
  /** `postpone` stores the step's timer again, so that all events stored so far come before it. */
  | { readonly do: "deliver" | "postpone"; readonly step: S }
  /** Waits until something changes, at most for `ms`. With `rests`, the handler frees its slot. */
  | { readonly do: "wait"; readonly ms: number; readonly rests: boolean }
  /**
   * Before a pause, waits at most `ms` for the handler to request the steps that it has skipped.
   */
  | { readonly do: "hold"; readonly ms: number }
  /** Reads whether a signal has come for a recorded wait that the handler has skipped. */
  | { readonly do: "read signal"; readonly wait: RecordedStep }
  | { readonly do: "pause"; readonly divergence: Divergence }
  /** Releases the task without storing what the handler has requested. */
  | { readonly do: "abandon" }
  /**
   * `withdraw markers` sets unused `ctx.since` answers to false. `flush` stores queued records.
   * `release` requeues the task. `undo` ends the replay and begins the undos.
   */
  | { readonly do: "withdraw markers" | "flush" | "sleep" | "release" | "cancel" | "undo" };

/** A step whose state is narrowed to `Is`. */
type InState<S, Is extends StepState["is"]> = S & {
  readonly state: StepState & { readonly is: Is };
};

const FLUSH = { do: "flush" } as const;
const WAIT = { do: "wait", ms: Number.POSITIVE_INFINITY, rests: false } as const;

/** Returns the next action. `all` has the steps that are not closed, in the order of request. */
export function nextAction<S extends StepStatus>(
  all: readonly S[],
  run: RunStatus,
  now: number,
): Action<S> {
  if (run.isCancelled) return afterCancel(all, run);
  const unchecked = inState(all, "new");
  if (unchecked.length > 0) return { do: "check", steps: unchecked };
  if (run.undoReplay) return beforeUndo(all, run);
  const steps = all.filter(({ isLost }) => !isLost);
  const recorded = replay(all, steps, run);
  if (recorded && recorded.do !== "record") return recorded;
  return (
    diverged(steps, run) ??
    endDryRun(steps, run) ??
    withdrawMarkers(run) ??
    recorded ??
    startNew(steps, run) ??
    nextEvent(steps, run, now) ??
    startAgain(steps, run, now) ??
    idle(steps, run, now)
  );
}

/** Whether the handler waits for a step. A race does not count: its branches may do anything. */
export function waitsForSteps(steps: Iterable<StepStatus>): boolean {
  for (const { kind, interest, isLost } of steps) {
    if (interest === "awaited" && kind !== "race" && !isLost) return true;
  }
  return false;
}

/**
 * Delivers the next recorded event, since these come before anything new (rule 1). Or records the
 * winner of a decided race: a race ends directly after the event that won it (rule 7), unless a
 * recorded event already has that position. `steps` is `all` without the losers of races.
 */
function replay<S extends StepStatus>(
  all: readonly S[],
  steps: readonly S[],
  run: RunStatus,
): Action<S> | undefined {
  const decided = inState(steps, "decided");
  const race = decided.find(({ state }) => state.isReaction) ?? decided[0];
  const record = race && ({ do: "record", step: race, cause: "arrival" } as const);
  const step = earliest(inState(all, "ended"));
  if (!step || compare(step.state.position, run.historyEnd) > 0) return record;
  const isNext = compare(step.state.position, following(run.last)) <= 0;
  if (race?.state.isReaction && !isNext) return record;
  const ms = run.holdMs(step.state.position);
  return ms === 0 ? { do: "deliver", step } : (record ?? { do: "wait", ms, rests: false });
}

/**
 * Handles a divergence (rule 16). The workflow pauses only after the handler has got every stored
 * event and running functions have ended, since either may make it request the skipped step.
 */
function diverged<S extends StepStatus>(
  steps: readonly S[],
  run: RunStatus,
): Action<S> | undefined {
  const divergence = run.divergence?.();
  if (!divergence) return undefined;
  const stored = deliverStored(steps, run);
  if (stored) return stored;
  if (run.isWorking) return WAIT;
  if (run.isStopping) return { do: "abandon" };
  const { inDoubt, holdMs } = divergence;
  if (inDoubt) return { do: "read signal", wait: inDoubt };
  return holdMs > 0 ? { do: "hold", ms: holdMs } : { do: "pause", divergence };
}

/** A dry run ends when the handler has got every stored event, and waits for another one. */
function endDryRun<S extends StepStatus>(
  steps: readonly S[],
  run: RunStatus,
): Action<S> | undefined {
  if (!run.isDry) return undefined;
  // A dry run records no winner, and the race's losers would get no further event. So stop here.
  if (inState(steps, "decided").length > 0) return { do: "abandon" };
  const stored = deliverStored(steps, run);
  if (stored) return stored;
  const ms = run.holdMs(END);
  if (ms > 0) return { do: "wait", ms, rests: false };
  return waitsForSteps(steps) ? { do: "abandon" } : WAIT;
}

function deliverStored<S extends StepStatus>(
  steps: readonly S[],
  run: RunStatus,
): Action<S> | undefined {
  const step = earliest(inState(steps, "ended"));
  return step && deliverOrWait(step, run.holdMs(step.state.position));
}

function deliverOrWait<S extends StepStatus>(step: S, ms: number): Action<S> {
  return ms === 0 ? { do: "deliver", step } : { do: "wait", ms, rests: false };
}

/** Corrects a `ctx.since` answer before the first step of the other path is stored (rule 13). */
function withdrawMarkers(run: RunStatus): Action<never> | undefined {
  return run.hasUnusedMarker?.() ? { do: "withdraw markers" } : undefined;
}

/**
 * Starts the functions and maps that are ready, before the next event is chosen. If a child task
 * was requested before one of them, the child tasks are created first (rule 2).
 */
function startNew<S extends StepStatus>(
  steps: readonly S[],
  run: RunStatus,
): Action<S> | undefined {
  const ready = inState(steps, "ready");
  const inProcess = ready.filter(({ kind }) => kind !== "task");
  const action = start(inProcess, run);
  const firstTask = ready.findIndex(({ kind }) => kind === "task");
  const lastInProcess = ready.findLastIndex(({ kind }) => kind !== "task");
  if (action?.do !== "start" || firstTask < 0 || firstTask > lastInProcess) return action;
  return { do: "start tasks", steps: ready.filter(({ kind }) => kind === "task"), rests: false };
}

/** Starts steps once all deadlines are stored (rule 2), unless the worker is stopping (rule 9). */
function start<S>(steps: readonly S[], run: RunStatus): Action<S> | undefined {
  if (steps.length === 0 || run.isStopping) return undefined;
  return run.journal === "saved" ? { do: "start", steps } : FLUSH;
}

/**
 * Chooses the next new event, in the order in which things happened (rule 3): the result or signal
 * with the lowest revision, or a timer that was due before that.
 */
function nextEvent<S extends StepStatus>(
  steps: readonly S[],
  run: RunStatus,
  now: number,
): Action<S> | undefined {
  // A write under way may become the earliest event.
  if (run.journal === "writing") return FLUSH;
  const ended = earliest(inState(steps, "ended"));
  // A result that a manual retry has kept is older than anything that could be recorded now. So
  // deliver it before any signal is consumed.
  const isKept = ended && compare(ended.state.position, run.last) < 0;
  if (isKept && run.holdMs(ended.state.position) === 0) return { do: "deliver", step: ended };
  const arrived = inState(steps, "arrived").filter(isWanted);
  const first = least([...(ended ? [ended] : []), ...arrived], ({ state }) => state.revision);
  const timed = timerBefore(first?.state, steps);
  const due = timed?.timer?.due ?? Number.POSITIVE_INFINITY;
  // First read the steps that were last seen before the candidate: one may have ended earlier.
  const since = first?.state.revision ?? 1;
  const read = readStale(steps, since, !first && due <= now ? due : 0);
  if (read) return read;
  // The event's timestamp is after the timer's due time, but the timer is not due yet. So the
  // event's writer has a clock that is ahead. The event is already here, so it came first.
  if (timed && first && due > now) return { do: "postpone", step: timed };
  const step = timed && due <= now ? timed : first;
  if (!step) return undefined;
  const isStored = step === ended;
  if (run.holdMs(isStored ? ended.state.position : END) > 0) return undefined;
  if (isStored) return { do: "deliver", step };
  return { do: "record", step, cause: step === timed ? "timer" : "arrival" };
}

/**
 * The step whose timer is due first, among the timers that were both stored and due before `event`.
 * Without an event, all timers count.
 */
function timerBefore<S extends StepStatus>(
  event: Pick<StepEvent, "revision" | "time"> | undefined,
  steps: readonly S[],
): S | undefined {
  const before = steps.filter(
    ({ timer }) => timer && (!event || (timer.due < event.time && timer.storedAt < event.revision)),
  );
  return least(before, ({ timer }) => timer?.due ?? 0);
}

/**
 * Starts the paused steps that are due, such as the next try of a failed function. Open steps are
 * read first, because an event may make that try needless (rule 5).
 */
function startAgain<S extends StepStatus>(steps: readonly S[], run: RunStatus, now: number) {
  const due = inState(steps, "paused").filter(({ state }) => state.until <= now);
  const since = Math.max(0, ...due.map(({ state }) => state.until));
  return readStale(steps, 1, since) ?? start(due, run);
}

/**
 * Decides when no event can be delivered: creates child tasks, waits, requeues the task, or sleeps.
 * Child tasks are created only now, so that several of them, or the sleep, can share a commit.
 */
function idle<S extends StepStatus>(steps: readonly S[], run: RunStatus, now: number): Action<S> {
  const held = earliest(inState(steps, "ended"))?.state.position;
  const holdMs = Math.max(run.holdMs(END), held ? run.holdMs(held) : 0);
  const isBusy = run.isWorking || holdMs > 0 || !waitsForSteps(steps);
  // A `deferred` step can start only in another attempt, so the task must be requeued.
  const mustRequeue = run.isStopping || inState(steps, "deferred").length > 0;
  // If a step's database refuses it, sleep at once: `etask tasks why` and findings see that refusal
  // only in the state of a sleeping task.
  const isBlocked = inState(steps, "paused").some(({ state }) => state.failing?.blocked);
  const restMs = isBusy || mustRequeue || isBlocked ? 0 : run.restMs();
  if (!isBusy && !mustRequeue && restMs === 0) {
    // The store refuses the sleep unless the steps are as they were read.
    return readStale(steps, 1, Math.min(run.wokeAt, now)) ?? { do: "sleep" };
  }
  if (run.journal !== "saved") return FLUSH;
  const tasks = inState(steps, "ready").filter(({ kind }) => kind === "task");
  if (tasks.length > 0 && !run.hasLostLease) {
    return { do: "start tasks", steps: tasks, rests: restMs > 0 };
  }
  if (!isBusy && mustRequeue) return { do: "release" };
  const times = steps.map(({ state, timer }) => (state.is === "paused" ? state.until : timer?.due));
  const waits = [holdMs, restMs, ...times.map((time = now) => time - now)];
  return { do: "wait", ms: Math.min(...waits.filter((ms) => ms > 0)), rests: !isBusy };
}

/**
 * Decides after a cancel (rule 8). Only the results of functions that ended in this attempt are
 * still delivered, and the races that they decide. When the handler waits for anything else, the
 * attempt ends.
 */
function afterCancel<S extends StepStatus>(all: readonly S[], run: RunStatus): Action<S> {
  const steps = all.filter(({ isLost }) => !isLost);
  const step = earliest(
    inState(steps, "ended").filter(({ kind, state: { revision, result } }) => {
      const counts = kind === "race" || (kind === "function" && "value" in result);
      return counts && revision > run.fence;
    }),
  );
  const [race] = inState(steps, "decided");
  if (race && step?.kind !== "race") return { do: "record", step: race, cause: "arrival" };
  if (step && !wouldPassHistory(step, steps, run)) {
    return deliverOrWait(step, run.holdMs(step.state.position));
  }
  if (!run.isWorking && waitsForSteps(all.filter(isWanted))) return { do: "cancel" };
  return WAIT;
}

/**
 * Whether delivering `step` would overtake a recorded event. A cancel stops a replay halfway, and
 * no new event may take the position of a recorded one (rule 1).
 */
function wouldPassHistory<S extends StepStatus>(step: S, steps: readonly S[], run: RunStatus) {
  const first = earliest(inState(steps, "ended"));
  if (!first || first === step) return false;
  return first.state.revision < run.fence && compare(first.state.position, run.historyEnd) <= 0;
}

/**
 * Decides in the replay that lets the handler register its undos (rule 11). Delivers the recorded
 * history, and then results that came after the failure or cancel. Before the undos begin, it waits
 * for branches that may still be on their way to a step.
 */
function beforeUndo<S extends StepStatus>(all: readonly S[], run: RunStatus): Action<S> {
  const ended = inState(all, "ended");
  const inTime = ended.filter(({ key, state }) => !run.undoReplay?.isLate(key, state));
  const recorded = replay(inTime, [], run);
  if (recorded) return recorded;
  const isDelivered = ({ key, state, isLost }: InState<S, "ended">) =>
    !isLost && run.undoReplay?.delivers(key, state);
  const step = earliest(inTime.filter(isDelivered)) ?? earliest(ended.filter(isDelivered));
  const holdMs = run.holdMs(step?.state.position ?? END);
  if (step && holdMs === 0) return { do: "deliver", step };
  const isBusy = run.undoReplay?.needsHandler && !waitsForSteps(all);
  const ms = holdMs || (isBusy ? Number.POSITIVE_INFINITY : 0);
  if (ms > 0) return { do: "wait", ms, rests: false };
  return diverged<S>([], run) ?? { do: run.isDry ? "abandon" : "undo" };
}

/** Reads the open steps that were last read before revision `since` or before `time`, if any. */
function readStale<S extends StepStatus>(
  steps: readonly S[],
  since: Revision,
  time: number,
): Action<S> | undefined {
  const stale = inState(steps, "open").filter(
    (step) => isWanted(step) && (step.state.seenAt < since || step.state.seenTime < time),
  );
  return stale.length > 0 ? { do: "read", steps: stale } : undefined;
}

/** False for a wait that has lost a race, which must not consume a signal (rule 4). */
function isWanted({ kind, interest }: StepStatus): boolean {
  return kind !== "signal" || interest !== "no longer";
}

function inState<S extends StepStatus, Is extends StepState["is"]>(steps: readonly S[], is: Is) {
  return steps.filter((step): step is InState<S, Is> => step.state.is === is);
}

function earliest<S extends InState<StepStatus, "ended">>(steps: readonly S[]): S | undefined {
  let first: S | undefined;
  for (const step of steps) {
    if (!first || compare(step.state.position, first.state.position) < 0) first = step;
  }
  return first;
}

/** The first of the items with the lowest rank. */
function least<T>(items: readonly T[], rank: (item: T) => number): T | undefined {
  let first: T | undefined;
  for (const item of items) if (!first || rank(item) < rank(first)) first = item;
  return first;
}

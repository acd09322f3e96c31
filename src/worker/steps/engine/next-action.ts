/**
 * Decides what a workflow does next, from the states of its steps. A pure function.
 *
 * First the recorded history is replayed, and nothing starts meanwhile. A replay that has diverged
 * ends there. Otherwise new functions start, and new events are chosen one at a time. When there is
 * none, the handler waits, and finally its task sleeps.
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
  /** The revision at which the attempt began. */
  readonly fence: Revision;
  /** `queued`: deadlines wait to be stored; `writing`: a write is under way. */
  readonly journal: "saved" | "queued" | "writing";
  /** A function runs, or other work in the background. */
  readonly isWorking: boolean;
  readonly isCancelled: boolean;
  /** Set while the handler is replayed for the undos of its steps. */
  readonly undoReplay: Pick<UndoReplay, "needsHandler" | "delivers" | "isLate"> | undefined;
  /** The worker is stopping, or has to give the task back. */
  readonly isStopping: boolean;
  /** The worker has lost its lease, so not even tasks start. */
  readonly hasLostLease?: boolean;
  /** When the handler last stopped waiting. */
  readonly wokeAt: number;
  /** How much longer the handler may stay awake without any change. */
  restMs(): number;
  /** How long an event must wait for a branch that was further along in an earlier call. */
  holdMs(position: Position): number;
  /** The history is only replayed: nothing is written or started. */
  readonly isDry?: boolean;
  /** The divergence that pauses the workflow, unless the handler ends it within `holdMs`. */
  divergence?(): (Divergence & { readonly holdMs: number }) | undefined;
  /** Whether the handler has taken another path than a marker of `ctx.since` says. */
  hasUnusedMarker?(): boolean;
}

/** What the loop is to do. */
export type Action<S> =
  | { readonly do: "check" | "start"; readonly steps: readonly S[] }
  /** A handler that `rests` gives up its slot first, so that one of these tasks may get it. */
  | { readonly do: "start tasks"; readonly steps: readonly S[]; readonly rests: boolean }
  | { readonly do: "read"; readonly steps: readonly S[] }
  | { readonly do: "record"; readonly step: S; readonly cause: "timer" | "arrival" }
  | { readonly do: "deliver" | "postpone"; readonly step: S }
  /** Until something changes, at most for `ms`. */
  | { readonly do: "wait"; readonly ms: number; readonly rests: boolean }
  /** Until the handler does something, at most for `ms`. */
  | { readonly do: "hold"; readonly ms: number }
  | { readonly do: "read signal"; readonly wait: RecordedStep }
  | { readonly do: "pause"; readonly divergence: Divergence }
  /** Releases the task without storing what the handler has requested. */
  | { readonly do: "abandon" }
  | { readonly do: "withdraw markers" | "flush" | "sleep" | "release" | "cancel" | "undo" };

type In<S, Is extends StepState["is"]> = S & { readonly state: StepState & { readonly is: Is } };

const FLUSH = { do: "flush" } as const;
const WAIT = { do: "wait", ms: Number.POSITIVE_INFINITY, rests: false } as const;

/** The next action for the steps that are not closed, in the order in which they were requested. */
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

/** Rule 1: recorded events come first. Rule 7: a race ends directly after the event that won it. */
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

/** Rule 16: the handler gets every stored event, and running functions end, before it is paused. */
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
  // The losers of this race would get no further event.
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

/** Rule 13: a marker is corrected before the first step of the other path is stored. */
function withdrawMarkers(run: RunStatus): Action<never> | undefined {
  return run.hasUnusedMarker?.() ? { do: "withdraw markers" } : undefined;
}

/**
 * Rule 2: functions and maps start before the next event is chosen, and after the tasks that were
 * requested before them.
 */
function startNew<S extends StepStatus>(
  steps: readonly S[],
  run: RunStatus,
): Action<S> | undefined {
  const ready = inState(steps, "ready");
  const own = ready.filter(({ kind }) => kind !== "task");
  const action = start(own, run);
  const firstTask = ready.findIndex(({ kind }) => kind === "task");
  const lastOwn = ready.findLastIndex(({ kind }) => kind !== "task");
  if (action?.do !== "start" || firstTask < 0 || firstTask > lastOwn) return action;
  return { do: "start tasks", steps: ready.filter(({ kind }) => kind === "task"), rests: false };
}

/** Rule 2: deadlines are stored before anything starts. Rule 9: nothing starts during a stop. */
function start<S>(steps: readonly S[], run: RunStatus): Action<S> | undefined {
  if (steps.length === 0 || run.isStopping) return undefined;
  return run.journal === "saved" ? { do: "start", steps } : FLUSH;
}

/** Rule 3: the earliest stored event, or a timer that was due before it. */
function nextEvent<S extends StepStatus>(
  steps: readonly S[],
  run: RunStatus,
  now: number,
): Action<S> | undefined {
  // A write under way may become the earliest event.
  if (run.journal === "writing") return FLUSH;
  const ended = earliest(inState(steps, "ended"));
  // A result that a retry has kept precedes whatever is recorded now, so no signal is taken yet.
  const isKept = ended && compare(ended.state.position, run.last) < 0;
  if (isKept && run.holdMs(ended.state.position) === 0) return { do: "deliver", step: ended };
  const arrived = inState(steps, "arrived").filter(isWanted);
  const first = least([...(ended ? [ended] : []), ...arrived], ({ state }) => state.revision);
  const timed = timerBefore(first?.state, steps);
  const due = timed?.timer?.due ?? Number.POSITIVE_INFINITY;
  // Nothing earlier may turn up afterwards.
  const since = first?.state.revision ?? 1;
  const read = readBehind(steps, since, !first && due <= now ? due : 0);
  if (read) return read;
  // The event is stamped by a clock that is ahead. It is here, so it came first.
  if (timed && first && due > now) return { do: "postpone", step: timed };
  const step = timed && due <= now ? timed : first;
  if (!step) return undefined;
  const isStored = step === ended;
  if (run.holdMs(isStored ? ended.state.position : END) > 0) return undefined;
  if (isStored) return { do: "deliver", step };
  return { do: "record", step, cause: step === timed ? "timer" : "arrival" };
}

/** The step whose timer is due first, among those that come before a stored event. */
function timerBefore<S extends StepStatus>(
  event: Pick<StepEvent, "revision" | "time"> | undefined,
  steps: readonly S[],
): S | undefined {
  const before = steps.filter(
    ({ timer }) => timer && (!event || (timer.due < event.time && timer.storedAt < event.revision)),
  );
  return least(before, ({ timer }) => timer?.due ?? 0);
}

/** Rule 5: a further try starts only when no event is known that could make it needless. */
function startAgain<S extends StepStatus>(steps: readonly S[], run: RunStatus, now: number) {
  const due = inState(steps, "paused").filter(({ state }) => state.until <= now);
  const since = Math.max(0, ...due.map(({ state }) => state.until));
  return readBehind(steps, 1, since) ?? start(due, run);
}

/** No event can be delivered. Tasks start only now, so that they can share a commit. */
function idle<S extends StepStatus>(steps: readonly S[], run: RunStatus, now: number): Action<S> {
  const held = earliest(inState(steps, "ended"))?.state.position;
  const holdMs = Math.max(run.holdMs(END), held ? run.holdMs(held) : 0);
  const isBusy = run.isWorking || holdMs > 0 || !waitsForSteps(steps);
  const releases = run.isStopping || inState(steps, "deferred").length > 0;
  // Only a task that sleeps shows the refusal to `why` and to findings.
  const isBlocked = inState(steps, "paused").some(({ state }) => state.failing?.blocked);
  const restMs = isBusy || releases || isBlocked ? 0 : run.restMs();
  if (!isBusy && !releases && restMs === 0) {
    // The store refuses the sleep unless the steps are as they were read.
    return readBehind(steps, 1, Math.min(run.wokeAt, now)) ?? { do: "sleep" };
  }
  if (run.journal !== "saved") return FLUSH;
  const tasks = inState(steps, "ready").filter(({ kind }) => kind === "task");
  if (tasks.length > 0 && !run.hasLostLease) {
    return { do: "start tasks", steps: tasks, rests: restMs > 0 };
  }
  if (!isBusy && releases) return { do: "release" };
  const times = steps.map(({ state, timer }) => (state.is === "paused" ? state.until : timer?.due));
  const waits = [holdMs, restMs, ...times.map((time = now) => time - now)];
  return { do: "wait", ms: Math.min(...waits.filter((ms) => ms > 0)), rests: !isBusy };
}

/** Rule 8: only the results of running functions are delivered, and the races that they decide. */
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

/** Rule 1: a cancel ends a replay, and no new event may take the place of a recorded one. */
function wouldPassHistory<S extends StepStatus>(step: S, steps: readonly S[], run: RunStatus) {
  const first = earliest(inState(steps, "ended"));
  if (!first || first === step) return false;
  return first.state.revision < run.fence && compare(first.state.position, run.historyEnd) <= 0;
}

/** Rule 11: the whole history is replayed. A branch may still be on its way to a step. */
function beforeUndo<S extends StepStatus>(all: readonly S[], run: RunStatus): Action<S> {
  const ended = inState(all, "ended");
  const inTime = ended.filter(({ key, state }) => !run.undoReplay?.isLate(key, state));
  const recorded = replay(inTime, [], run);
  if (recorded) return recorded;
  const isDelivered = ({ key, state, isLost }: In<S, "ended">) =>
    !isLost && run.undoReplay?.delivers(key, state);
  const step = earliest(inTime.filter(isDelivered)) ?? earliest(ended.filter(isDelivered));
  const holdMs = run.holdMs(step?.state.position ?? END);
  if (step && holdMs === 0) return { do: "deliver", step };
  const isBusy = run.undoReplay?.needsHandler && !waitsForSteps(all);
  const ms = holdMs || (isBusy ? Number.POSITIVE_INFINITY : 0);
  if (ms > 0) return { do: "wait", ms, rests: false };
  return diverged<S>([], run) ?? { do: run.isDry ? "abandon" : "undo" };
}

/** Reads the open steps that were not seen as of that revision and time. */
function readBehind<S extends StepStatus>(
  steps: readonly S[],
  since: Revision,
  time: number,
): Action<S> | undefined {
  const behind = inState(steps, "open").filter(
    (step) => isWanted(step) && (step.state.seenAt < since || step.state.seenTime < time),
  );
  return behind.length > 0 ? { do: "read", steps: behind } : undefined;
}

/** Rule 4: a wait that has lost a race takes no signal. */
function isWanted({ kind, interest }: StepStatus): boolean {
  return kind !== "signal" || interest !== "no longer";
}

function inState<S extends StepStatus, Is extends StepState["is"]>(steps: readonly S[], is: Is) {
  return steps.filter((step): step is In<S, Is> => step.state.is === is);
}

function earliest<S extends In<StepStatus, "ended">>(steps: readonly S[]): S | undefined {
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

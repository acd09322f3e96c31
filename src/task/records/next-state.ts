/**
 * Builds the next state record of a task from its previous one. Every state is made here, and
 * `broker/moves/move.ts` writes it to the store.
 *
 * There are four constructors: `toScheduled`, `toPending`, `toRunning` and `toEnded`. Each one
 * copies the previous state, drops the fields that belong only to other states, and applies the
 * caller's `changes`, in which `undefined` removes a field. `at` is the time of the change. Fields
 * that this release does not know are copied too, because a newer one may need them.
 *
 * A *deferred* run waits until other tasks have ended, such as the children of the previous run. It
 * is `scheduled`, but its `dueAt` is only the time of the Beat's next check.
 */
import type { Counts } from "./records.ts";
import type { FinalState, TaskState } from "./state.ts";
import {
  type EndedState,
  FIELDS_OF,
  type OwnField,
  type PendingState,
  type RunningState,
  type ScheduledState,
  type SharedFields,
  type StateRecord,
  type WaitingState,
} from "./state-record.ts";

/** What a state is built from: the previous state, or only counters to start afresh. */
type Origin = StateRecord | (Counts & { readonly [Field in OwnField | "state"]?: never });

/** New values for fields of a state. */
export type Changes<State extends SharedFields> = {
  readonly [Field in Exclude<keyof State, "state" | "attempt" | "at">]?: State[Field] | undefined;
} & { readonly attempt?: number };

/** New values for the fields that every state may have. */
export type SharedChanges = Changes<SharedFields>;

/** The origin of a task's first state. */
export const NEVER_TAKEN: Counts = { attempt: 0 };

/** All fields that only some states have, except for those that a constructor carries over. */
function ownFieldsExcept(...carried: readonly OwnField[]): ReadonlySet<string> {
  const own = Object.values(FIELDS_OF).flat();
  return new Set(own.filter((field) => !carried.includes(field)));
}

const DROPPED_IF_SCHEDULED = ownFieldsExcept(
  "rescheduledTo",
  "asleep",
  "deferred",
  "hooks",
  "calls",
  "waitsFor",
);
const DROPPED_IF_PENDING = ownFieldsExcept();
const DROPPED_IF_PAUSED = ownFieldsExcept("waitsFor");
const DROPPED_IF_RUNNING = ownFieldsExcept("reserved", "permits", "began", "adopted");
const DROPPED_IF_ENDED = new Set([
  ...ownFieldsExcept("forId", "result", "resolved", "reason", "cancel", "hooks", "began"),
  // The permits of limits that a task keeps until its end.
  "kept",
]);

/** The task waits until `dueAt`. The fields that say what it already waits for are carried over. */
export function toScheduled(
  from: Origin,
  at: number,
  changes: Changes<ScheduledState> & { readonly dueAt: number },
): ScheduledState {
  return buildState("scheduled", from, DROPPED_IF_SCHEDULED, at, changes);
}

/** The task waits for a worker. A paused one keeps the reason for its pause. */
export function toPending(from: Origin, at: number, changes?: Changes<PendingState>): PendingState {
  const dropped = from.pausedAt === undefined ? DROPPED_IF_PENDING : DROPPED_IF_PAUSED;
  return buildState("pending", from, dropped, at, changes);
}

/** A worker takes the task, or updates its running attempt, whose permits are carried over. */
export function toRunning(from: Origin, at: number, changes?: Changes<RunningState>): RunningState {
  return buildState("running", from, DROPPED_IF_RUNNING, at, changes);
}

/** The state of an ended task whose removal is planned. */
export type FinalRecord = EndedState & { readonly expireAt: number };

/** The task ends and is kept for `keepMs`, or its end is amended. It gives up all permits. */
export function toEnded(
  from: Origin,
  state: FinalState,
  at: number,
  keepMs: number,
  changes?: Changes<EndedState>,
): FinalRecord {
  const ended = buildState<EndedState & { expireAt: number }>(
    state,
    from,
    DROPPED_IF_ENDED,
    at,
    changes,
  );
  ended.expireAt = at + keepMs;
  return ended;
}

function buildState<State extends StateRecord>(
  state: TaskState,
  from: Origin,
  dropped: ReadonlySet<string>,
  at: number,
  changes: object | undefined,
): State {
  // Assign `undefined` instead of deleting: an object built by spreads, or with deleted fields, is
  // slow to serialize as JSON.
  const next: Record<string, unknown> = Object.assign({}, STATE_FIRST, from as object);
  for (const field in from) if (dropped.has(field)) next[field] = undefined;
  Object.assign(next, changes);
  next.state = state;
  next.at = at;
  return next as unknown as State;
}

/** Makes `state` the first field of the record. */
const STATE_FIRST = { state: undefined };

/** The same state with other values in its shared fields. */
export function amended(state: StateRecord, changes: SharedChanges): StateRecord {
  const { at } = state;
  switch (state.state) {
    case "scheduled":
      return toScheduled(state, at, { ...changes, dueAt: state.dueAt, dated: state.dated });
    case "pending":
      return toPending(state, at, { ...changes, reserved: state.reserved });
    case "running":
      return toRunning(state, at, changes);
    default:
      return amendedEnd(state, { ...changes, kept: undefined });
  }
}

/** An ended state with changed fields. Its time and its retention stay the same. */
export function amendedEnd(
  end: EndedState,
  changes: Changes<EndedState>,
  state: FinalState = end.state,
): EndedState {
  return toEnded(end, state, end.at, (end.expireAt ?? end.at) - end.at, changes);
}

/** Delay of the Beat's first check of a deferred run. */
export const DEFERRED_CHECK_MS = 10_000;

/** Delay of all further checks of a task that waits for an event. Its state needs some `dueAt`. */
export const DISTANT_CHECK_MS: number = 30 * 86_400_000;

/** When a waiting task becomes ready. */
export interface Due {
  /** `undefined`: at once. */
  readonly dueAt: number | undefined;
  /** Set if `dueAt` is a fixed date, and not a delay from the time of this change. */
  readonly dated?: boolean | undefined;
  /** Set if a person has given `dueAt` to a task that existed already. */
  readonly isRescheduled?: boolean;
}

/**
 * A waiting state: scheduled if the task has a due time, else pending. A deferred run stays
 * deferred, and only notes that time.
 */
export function waitingState(
  from: Origin,
  at: number,
  { dueAt, dated, isRescheduled }: Due,
  changes?: SharedChanges,
): WaitingState {
  const chosen = isRescheduled && dueAt !== undefined && { rescheduledTo: dueAt };
  if (from.state === "scheduled" && from.deferred) {
    const deferral = deferredUntil(dueAt, at + DEFERRED_CHECK_MS, from.deferred.loop);
    return toScheduled(from, at, { ...changes, ...deferral, ...chosen });
  }
  if (dueAt === undefined) return toPending(from, at, changes);
  // compat(data): a Beat before 0.5.0 leaves `deferred` in a run that it starts.
  const due = { dueAt, dated: dated ? 1 : undefined, deferred: undefined };
  return toScheduled(from, at, { ...changes, ...due, ...chosen });
}

/**
 * The fields of a deferred run whose own due time is `dueAt`. The Beat checks the run at `check` or
 * `dueAt`, whichever is later. With `loop`, the run's total timeout keeps counting while it waits,
 * as in the next round after `again()`.
 */
export function deferredUntil(
  dueAt: number | undefined,
  check: number,
  loop?: number | boolean,
): Required<Pick<ScheduledState, "dueAt" | "deferred">> {
  const checkAt = Math.max(dueAt ?? 0, check);
  const deferred = { checkAt, ...(dueAt && { dueAt }), ...(loop && { loop: 1 }) };
  return { dueAt: checkAt, deferred };
}

/** Saves the time of the first start as `firstAt`, before the next start replaces `takenAt`. */
export function firstStartOf({
  takenAt,
  firstAt = takenAt,
}: Partial<SharedFields>): Pick<Counts, "firstAt"> {
  return firstAt ? { firstAt } : {};
}

/** Like {@link firstStartOf}, and also saves the start of an attempt that continues later. */
export function savedStartTimes(state: StateRecord): Pick<Counts, "firstAt" | "attemptAt"> {
  return { ...firstStartOf(state), attemptAt: state.attemptAt || (state.takenAt ?? 0) };
}

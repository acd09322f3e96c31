/** Builds the next state of a task; `move.ts` writes it. */
import type { StateRecord } from "../../task/records/records.ts";
import type { FinalState } from "../../task/records/state.ts";

/** Delay of the Beat's first check of a deferred run. An older Beat starts the run then. */
export const DEFERRED_CHECK_MS = 10_000;

/**
 * A waiting state: scheduled if the task has a due time, else pending. `dated`: the due time does
 * not count from `at`. A deferred run stays deferred, and only notes that time.
 */
export function waitingState(
  { dueAt: _before, dated: _then, reserved: _slot, asleep, calls, deferred, ...state }: StateRecord,
  dueAt: number | undefined,
  at: number,
  dated = false,
): StateRecord {
  if (deferred && state.state === "scheduled") {
    return deferredState({ ...state, at, deferred }, dueAt, at + DEFERRED_CHECK_MS);
  }
  if (dueAt === undefined) return { ...state, state: "pending", at };
  const until = { ...(dated && { dated: 1 }), ...(asleep && { asleep }), ...(calls && { calls }) };
  return { ...state, state: "scheduled", at, dueAt, ...until };
}

/** A deferred state with the run's own due time. The Beat checks it at the later of both times. */
export function deferredState(
  state: StateRecord,
  dueAt: number | undefined,
  check: number,
): StateRecord {
  const checkAt = Math.max(dueAt ?? 0, check);
  const deferred = { checkAt, ...(dueAt && { dueAt }), ...(state.deferred?.loop && { loop: 1 }) };
  return { ...state, dueAt: checkAt, deferred };
}

/** The state of an ended task. */
export type FinalRecord = StateRecord & { readonly expireAt: number };

/** Setting fields to `undefined` is faster than removing them. */
const NO_PERMITS = { permits: undefined, kept: undefined };

/** The fields of a state record that describe how the last attempt ended. */
export type AttemptEnd = Pick<StateRecord, "result" | "error" | "reason" | "cancel" | "undo">;

/** The record of an ended task that is kept for `keepMs`. */
export function finalState(
  state: StateRecord,
  to: FinalState,
  at: number,
  keepMs: number,
  outcome?: AttemptEnd,
): FinalRecord {
  const end = { state: to, at, expireAt: at + keepMs };
  // An object built by several spreads is slow to serialize as JSON.
  const final: FinalRecord = Object.assign({}, state, outcome, end);
  if (state.permits !== undefined || state.kept !== undefined) Object.assign(final, NO_PERMITS);
  if (state.dueAt === undefined) return final;
  const {
    dueAt: _past,
    dated: _then,
    asleep: _awake,
    calls: _for,
    deferred: _run,
    ...rest
  } = final;
  return rest;
}

/** The time of a task's first start, which the next take would otherwise overwrite. */
export function firstStartOf({
  takenAt,
  firstAt = takenAt,
}: Partial<StateRecord>): Pick<StateRecord, "firstAt"> {
  return firstAt ? { firstAt } : {};
}

/** The same, with the start of an attempt that a later take continues. */
export function startsOf(state: StateRecord): Pick<StateRecord, "firstAt" | "attemptAt"> {
  return { ...firstStartOf(state), attemptAt: state.attemptAt || (state.takenAt ?? 0) };
}

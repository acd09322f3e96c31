import { NEVER_TAKEN, toPending, toScheduled } from "./next-state.ts";
import type { Counts, ReadyRecord, SpecRecord } from "./records.ts";
import { isFinal } from "./state.ts";
import type { StateRecord } from "./state-record.ts";

/** A task's state; without a state record the task waits as its spec says. */
export function currentState(spec: SpecRecord, state: StateRecord | undefined): StateRecord {
  if (state) return state;
  const { createdAt: at, dueAt } = spec;
  if (dueAt === undefined) return toPending(NEVER_TAKEN, at);
  return toScheduled(NEVER_TAKEN, at, { dueAt });
}

/** Whether any work on the task has been done, even if that used up no attempt. */
export function hasBegun(counts: Partial<Counts>): boolean {
  const { attempt = 0, unbegun = 0, snoozed = 0, steps = 0 } = counts;
  return attempt - unbegun + snoozed + steps > 0;
}

/** Changes when a task with this id is created again: by a retry, by `again`, or after removal. */
export function editionOf(spec: SpecRecord | undefined, { generation = 1 }: Counts): string {
  const { createdAt, round = 1 } = spec ?? {};
  return `${createdAt}.${generation}${round > 1 ? `.${round}` : ""}`;
}

/**
 * The number of a running attempt among those of its generation that count: snoozes do, lost
 * workers do not.
 */
export function outcomesOf({ attempt, lost = 0, spent = 0, snoozed = 0 }: Counts): number {
  return attempt - lost - spent + snoozed;
}

/** Whether no earlier attempt of a running task's generation has come to anything. */
export function isFirstTry(counts: Counts): boolean {
  return outcomesOf(counts) === 1 && !counts.steps;
}

/** Whether the task has steps or is a step, also after its end. */
export function hasFamily(
  { parent }: Pick<ReadyRecord, "parent">,
  { steps }: Partial<Counts> = {},
): boolean {
  return parent !== undefined || steps === 1;
}

/** Whether a task waits, and no worker has taken it yet, or no agent has accepted it. */
export function isUnstarted(state: StateRecord | undefined): boolean {
  if (!state) return true;
  if (state.state === "running" || isFinal(state.state)) return false;
  if (state.takenAt === undefined) return true;
  return Boolean(state.refused) && outcomesOf(state) === 0 && !state.steps;
}

/** The values of `undo` in a task's state. A task that ends with `running` was not fully undone. */
export const UNDO = { declared: 1, running: 2, done: 3 } as const;

/** Whether a task that has not ended does nothing but undo its steps. */
export function isUndoing({ undo }: Partial<Counts> = {}): boolean {
  return undo === UNDO.running;
}

/** Whether a new run waits until the tasks of earlier ones have ended. */
export function isDeferred(state: StateRecord | undefined): boolean {
  return state?.state === "scheduled" && state.deferred !== undefined;
}

/** The time for which a task waits, unless its `dueAt` only says when the Beat checks it. */
export function ownDueAt(state: StateRecord): number | undefined {
  if (state.calls) return undefined;
  const { asleep, deferred, dueAt } = state;
  // A reschedule can hold a sleeping workflow back, but does not shorten its step's wait.
  if (asleep) return asleep.until === undefined ? undefined : Math.max(asleep.until, dueAt ?? 0);
  return deferred && deferred.checkAt === dueAt ? deferred.dueAt : dueAt;
}

/** The round of a loop as people count it: from 1, since it was last given an input. */
export function loopRound({ round = 1, firstRound = 1 }: SpecRecord): number {
  // A release before 0.5.0 may have reset `round`.
  return round >= firstRound ? round - firstRound + 1 : round;
}

/** When a task fails if it has not ended. The total timeout of a deferred run has not begun. */
export function deadlineOf(spec: SpecRecord, state: StateRecord): number | undefined {
  return isDeferred(state) && !state.deferred?.loop ? undefined : spec.deadlineAt;
}

/** The id of the hook that the task's failure has started, while the task is failed or expired. */
export function hookOfEnd(end: StateRecord | undefined): string | undefined {
  return end?.state === "failed" || end?.state === "expired" ? end.hooks?.at(-1) : undefined;
}

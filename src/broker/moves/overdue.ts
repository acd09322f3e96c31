/**
 * Ends tasks that have missed a deadline. The Beat calls {@link overdueState} to decide, and
 * {@link endOverdue} to commit the decision.
 *
 * There are three deadlines: a task must have started by `expiresAt` and ended by `deadlineAt`, and
 * its handler must obey a cancellation within the grace period. A waiting task is ended as soon as
 * it has missed one. A running task is normally ended by its worker, which knows the same times.
 * Only if the worker has not done so within {@link FORCE_MS} is the task ended here. That changes
 * its state, so the store refuses all further writes of the attempt.
 */

import { publish } from "../../base/events/events.ts";
import type { Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { stateAsRead } from "../../task/changes/change.ts";
import type { FindPublished } from "../../task/enqueue/published-definition.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { usesSeeds } from "../../task/processes/known-layout.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, deadlineOf, hasBegun, isUndoing } from "../../task/records/current.ts";
import { toEnded } from "../../task/records/next-state.ts";
import type { FinalState } from "../../task/records/state.ts";
import type { EndedState } from "../../task/records/state-record.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { cancelFacts } from "./cancel-facts.ts";
import { cancelRequestDeletes } from "./finish.ts";
import { withPublishedHook } from "./hook.ts";
import { type MoveContext, move } from "./move.ts";
import { readParent } from "./parent-update.ts";
import { readTaskRetention } from "./retention.ts";
import { zombieWrites } from "./zombie-markers.ts";

/** How long after a missed deadline the worker has to end a running task itself. */
export const FORCE_MS = 5_000;

/** How to end a task that has missed a deadline. */
export interface Overdue {
  readonly to: FinalState;
  /** The reason in words, for the event `etask:task:overdue`. */
  readonly why: string;
  /** Further fields of the final state. */
  readonly fields: Pick<EndedState, "error" | "reason" | "cancel">;
}

/** How to end the task at `now`; `undefined` if it has missed no deadline. */
export function overdueState(task: StoredTask, now: number): Overdue | undefined {
  const { spec, cancel } = task;
  const current = currentState(spec, task.state);
  const hasPassed = (at: number | undefined) => at !== undefined && at <= now;
  switch (current.state) {
    case "scheduled":
    case "pending":
      if (!hasBegun(current) && hasPassed(spec.expiresAt)) {
        return { to: "expired", why: "it was not started in time", fields: {} };
      }
      return hasPassed(deadlineOf(spec, current)) ? totalTimeoutEnd(task) : undefined;
    case "running":
      if (cancel && hasPassed(cancel.at + cancel.graceMs + FORCE_MS)) {
        const facts = { cancel: { ...cancelFacts(cancel), forced: true } };
        return { to: "cancelled", why: "its handler did not stop after a cancel", fields: facts };
      }
      return hasPassed(spec.deadlineAt && spec.deadlineAt + FORCE_MS)
        ? totalTimeoutEnd(task)
        : undefined;
    default:
      return undefined;
  }
}

/**
 * When a running task that has just missed a deadline is to be ended by force; `undefined` if no
 * deadline has passed, or that time has come already.
 */
export function forceAt({ spec, cancel }: StoredTask, now: number): number | undefined {
  const times = [spec.deadlineAt, cancel && cancel.at + cancel.graceMs];
  const force = times.flatMap((at) => (at === undefined || at > now ? [] : [at + FORCE_MS]));
  const next = Math.min(...force.filter((at) => at > now));
  return Number.isFinite(next) ? next : undefined;
}

function totalTimeoutEnd({ spec, state }: StoredTask): Overdue {
  const hasOwnFault = state?.state === "running" || (state?.error && !state.error.noAlert);
  const fields = totalTimeout(spec.totalMs ?? 0, Boolean(spec.thirdParty && !hasOwnFault));
  return { to: "failed", why: "it exceeded its total timeout", fields };
}

/** The error and reason of a task that exceeded its total timeout. */
export function totalTimeout(
  totalMs: number,
  noAlert: boolean,
): { error: TaskFailure; reason: "total-timeout" } {
  const message = `The task had not ended ${totalMs} ms after it was ready (totalTimeout).`;
  return {
    error: { name: "TimeoutError", code: "ATTEMPT_TIMEOUT", message, ...(noAlert && { noAlert }) },
    reason: "total-timeout",
  };
}

/**
 * Ends the task at the time `at`, unless it has changed since it was read. Returns whether it did,
 * and then publishes `etask:task:overdue`.
 */
export async function endOverdue(
  store: Store,
  task: StoredTask,
  overdue: Overdue,
  at: number,
  findDefinition: FindPublished,
  extraWrites: readonly Write[] = [],
): Promise<boolean> {
  const { id, spec } = task;
  const { failedMs } = await readTaskRetention(store, task);
  const parent = await readParent(store, spec);
  // A cancel starts no `onFailed` hook, unless it cuts off the undos, which fails the workflow.
  const fails = overdue.to !== "cancelled" || isUndoing(task.state);
  const ending = fails ? await withPublishedHook(store, task, findDefinition) : task;
  const current = currentState(spec, task.state);
  const isRunning = current.state === "running";
  // Only the worker knows whether a running attempt has written a log, so this assumes that it has.
  const changes = { ...overdue.fields, ...(isRunning && { logged: 1 }) };
  const final = toEnded(current, overdue.to, at, failedMs, changes);
  let context: Partial<MoveContext> = { parent, seeds: usesSeeds(store), also: extraWrites };
  if (isRunning) {
    // The handler did not obey, and may still run as a "zombie". So its permits stay taken, and
    // `zombieWrites` records it for a task that replaces this one and has to wait for it.
    const cancelDeletes = cancelRequestDeletes(id, current.worker);
    const writes = [...cancelDeletes, ...zombieWrites(spec, current), ...extraWrites];
    context = { ...context, guards: [stateAsRead(task)], also: writes, leavesPermits: true };
  }
  const part = move(ending, final, context);
  // `holdingPermits` leaves the task's limit permits taken if a call at an agent still needs them.
  const [result] = await store.commit([await holdingPermits(store, task, part)]);
  if (!result?.applied) return false;
  publish("etask:task:overdue", { id, state: overdue.to, why: overdue.why });
  return true;
}

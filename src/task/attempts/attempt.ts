/**
 * What a worker knows about an attempt that it is running. A worker *takes* a task with a commit
 * that sets the task's state record to "running". The revision of that commit is the attempt's
 * *fence*. Every write of the attempt has a guard that the state record is unchanged since then, so
 * a worker that has lost the task can write nothing. A task's *spec* is the record of what was
 * enqueued, and its *ready entry* is the key that lists it in its queue.
 */

import { type Guard, keyUnchanged } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import { taskKey } from "../keys/keyspace.ts";
import type { ReadyPosition } from "../keys/ready-keys.ts";
import type { Acceptance } from "../nodes/acceptances.ts";
import type { Paid } from "../records/budget-record.ts";
import { type IndexedTask, readySummary } from "../records/index-entries.ts";
import type { LimitRecord } from "../records/limit-record.ts";
import { type Changes, toRunning } from "../records/next-state.ts";
import type { ReadyRecord } from "../records/records.ts";
import type { RunningState, StateRecord } from "../records/state-record.ts";

/** One attempt at a task, held by one worker. `fence` is the revision at which it took the task. */
export interface Attempt {
  readonly id: string;
  readonly fence: Revision;
  /**
   * If the attempt has itself rewritten the state record, the revision that replaces `fence` in
   * guards.
   */
  readonly heldAt?: Revision;
  /** The state record by which it was taken, or the one that replaced it. */
  readonly state: RunningState;
  /** With a rate limit: the keys of its permits, and the latest start that these still cover. */
  readonly start?: { readonly by: number; readonly permits: readonly string[] };
  /** Present if it has budgets. */
  readonly costs?: AttemptCosts;
  /** Permits of limits that the worker holds itself, and lets this attempt use. */
  readonly lent?: readonly LentPermit[];
  /**
   * Set if this continues an attempt that was begun earlier: the calls that agents have accepted.
   */
  readonly accepted?: readonly Acceptance[];
  /** Its own trace, as `traceparent`. */
  readonly trace?: string;
  /** The ready entry that it was taken from. */
  readonly ready: ReadyRecord;
  /** Approximate size of its spec, in bytes. */
  readonly bytes: number;
  /** Its position in the queue before it was taken. */
  readonly position: ReadyPosition;
}

/** What an attempt pays to its budgets; see `broker/limits/start-costs.ts`. */
export interface AttemptCosts {
  /** Notes that the handler begins, so the start counts. */
  begin(): void;
  /** Sets the real cost for one budget, or for all. Returns whether the task has such a budget. */
  set(cost: number, limit: string | undefined): boolean;
  /** Refunds the start, because the steps pay for themselves, unless its real cost was set. */
  refundEstimate(): void;
  /** Notes the budgets (`{limit}/{key}`) that keep a step from starting. */
  waitFor(semaphores: readonly string[]): void;
  /**
   * Refunds the start if the handler has not begun, or if `isUnbegun`. Returns the payments once
   * they are stored; if `isReleased`, without those that a step waits for. Never rejects.
   */
  close(isUnbegun?: boolean, isReleased?: boolean): Promise<Paid>;
}

/** A permit that a worker keeps and lends to one task after the other. */
export interface LentPermit {
  readonly key: string;
  readonly limit: LimitRecord;
  readonly number: number;
  /** The revision at which it was written. */
  readonly revision: Revision;
}

/** The attempt with these changes to its state, which the caller has yet to write. */
export function attemptWith(attempt: Attempt, changes: Changes<RunningState>): Attempt {
  return { ...attempt, state: toRunning(attempt.state, attempt.state.at, changes) };
}

/** The fields that a task's state has from its first step on. */
export function withSteps({ state, trace }: Attempt): Pick<StateRecord, "steps" | "trace"> {
  const first = state.trace ?? trace;
  return { steps: 1, ...(first === undefined ? undefined : { trace: first }) };
}

/** An attempt that may change its own state while it runs. */
export interface HeldAttempt {
  /** The attempt as it is now. */
  readonly attempt: Attempt;
  /** Whether a refused write of an attempt, as it was then, proves that it has lost its task. */
  lostBy(attempt: Attempt): Promise<boolean>;
}

/** Guards every write of an attempt: holds until the task is taken away, given back or ended. */
export function attemptHolds(attempt: Pick<Attempt, "id" | "fence" | "heldAt">): Guard {
  const { id, heldAt, fence } = attempt;
  return keyUnchanged(taskKey(id, "state"), heldAt ?? fence);
}

/**
 * The fields that the task's index entries need. They come from the spec, or from the ready entry
 * if the spec is missing, damaged or has another id.
 */
export function indexedTask(
  { ready, position }: Attempt,
  spec: IndexedTask | undefined = ready.spec,
): IndexedTask {
  if (spec?.id === ready.id) return spec;
  const { id, name, ...summary } = readySummary(ready);
  return { id, name, queue: position.queue, priority: position.priority, ...summary };
}

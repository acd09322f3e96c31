/**
 * What a worker knows about an attempt that it is running. Every write of the attempt has a guard
 * that the task's state is unchanged since the *take*, the commit by which the worker got the task.
 * So a worker that has lost the task writes nothing. The take's revision is called the *fence*.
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

/** One attempt at a task, held by one worker. */
export interface Attempt {
  readonly id: string;
  readonly fence: Revision;
  /** If the attempt has rewritten the task's state: that revision, guarded in place of `fence`. */
  readonly rewriteRevision?: Revision;
  /** The state record by which it was taken, or the one that replaced it. */
  readonly state: RunningState;
  /**
   * If the task has rate limits: the permits (a limit's numbered slots) that the take has reserved,
   * and the time `by` which the handler must begin for them to be valid.
   */
  readonly start?: { readonly by: number; readonly permits: readonly string[] };
  /** Present if it has budgets. */
  readonly costs?: AttemptCosts;
  /** Permits of limits that the worker holds itself, and lets this attempt use. */
  readonly lent?: readonly LentPermit[];
  /** Set if this continues an attempt of another worker: the calls that agents have accepted. */
  readonly accepted?: readonly Acceptance[];
  /** Its own trace, as `traceparent`. */
  readonly trace?: string;
  /** The entry that listed the task in its queue until the take. */
  readonly ready: ReadyRecord;
  /** Approximate size of its spec, in bytes. */
  readonly bytes: number;
  /** Its position in the queue before it was taken. */
  readonly position: ReadyPosition;
}

/**
 * What an attempt pays to its *budgets*, the rate limits that add up costs such as tokens. The take
 * charges an estimate, which is corrected or refunded later (`broker/limits/start-costs.ts`).
 */
export interface AttemptCosts {
  /** Notes that the handler begins, so that `close` does not refund the charge. */
  begin(): void;
  /** Sets the real cost for one budget, or for all. Returns whether the task has such a budget. */
  set(cost: number, limit: string | undefined): boolean;
  /** Refunds the charge, because the steps pay for themselves, unless a real cost was set. */
  refundEstimate(): void;
  /** Notes the budgets (`{limit}/{key}`) that keep a step from starting. */
  waitFor(semaphores: readonly string[]): void;
  /**
   * Ends the attempt's payments, and returns them once they are stored. Never rejects.
   *
   * - The charge is refunded if the handler has not begun, or if it `didNoWork` all the same.
   * - If the task `isGivenBack`, the result omits the budgets from `waitFor`, to be paid again.
   */
  close(didNoWork?: boolean, isGivenBack?: boolean): Promise<Paid>;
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
export function firstStepFields({ state, trace }: Attempt): Pick<StateRecord, "steps" | "trace"> {
  const first = state.trace ?? trace;
  return { steps: 1, ...(first === undefined ? undefined : { trace: first }) };
}

/** An attempt that may change its own state while it runs. */
export interface HeldAttempt {
  /** The attempt as it is now. */
  readonly attempt: Attempt;
  /**
   * Call this after a refused write, with the attempt from which that was built. False means that
   * the attempt has only rewritten its own state meanwhile, and still has the task.
   */
  hasLostTask(attempt: Attempt): Promise<boolean>;
}

/** Guards every write of an attempt: holds until the task is taken away, given back or ended. */
export function attemptHolds(attempt: Pick<Attempt, "id" | "fence" | "rewriteRevision">): Guard {
  const { id, rewriteRevision, fence } = attempt;
  return keyUnchanged(taskKey(id, "state"), rewriteRevision ?? fence);
}

/**
 * The fields that the task's index entries need. They come from the spec, or from the ready entry
 * if the spec is missing, damaged or has another id.
 */
export function indexFieldsOf(
  { ready, position }: Attempt,
  spec: IndexedTask | undefined = ready.spec,
): IndexedTask {
  if (spec?.id === ready.id) return spec;
  const { id, name, ...summary } = readySummary(ready);
  return { id, name, queue: position.queue, priority: position.priority, ...summary };
}

/**
 * What all ways of enqueuing share: the part that creates one task, and the functions that turn the
 * result of its commit into a receipt, an error or an event.
 *
 * If the id or the "claim" (the key of `unique`, `throttle` or `debounce`) belongs to an existing
 * task, the call "joins" that task: it returns it, and creates none.
 */

import type { Events } from "../../base/events/event-payloads.ts";
import { hasListeners, publish } from "../../base/events/events.ts";
import type { Extras, ExtrasFor } from "../../store/extras.ts";
import { keyAbsent, type Part, put } from "../../store/part.ts";
import { isOwnValue } from "../../store/resolving-store.ts";
import type { Entry, PartResult, Revision, Store } from "../../store/store.ts";
import {
  asUnknown,
  isUnavailable,
  StoreClosedError,
  StoreFullError,
  StoreNearlyFullError,
  StoreUnavailableError,
} from "../../store/store-errors.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { requireJoinableById } from "../../task/enqueue/cancelling.ts";
import { type CallInTransaction, requireNoClash } from "../../task/enqueue/join-check.ts";
import { deadlineWrites } from "../../task/indexes/deadline-entries.ts";
import { tagWrites } from "../../task/indexes/tag-index.ts";
import { ADMISSION_KEY, taskKey } from "../../task/keys/keyspace.ts";
import { removingKey } from "../../task/keys/step-keys.ts";
import { expectedEntry, firstWrites } from "../../task/records/index-entries.ts";
import { hasGivenId } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { claimAddition } from "../moves/claim-part.ts";

/** The admission key exists while the store is nearly full. */
const HAS_SPACE = keyAbsent(ADMISSION_KEY);
const SIGNAL_AGAIN = "Repeating the call is safe only if it has a signalId.";

/** Commits a new task, and lets a worker of this process begin it at once if one is free. */
export type BeginNew = (
  part: Part,
  commit: (part: Part) => Promise<PartResult>,
) => Promise<PartResult>;

/** Further guards and writes that the producer adds to the commits of an enqueue. */
export interface EnqueueExtras {
  /**
   * Added to the part in which the call takes effect: the deletion of a call that an SQL
   * transaction has stored, or the call's idempotency record.
   */
  readonly withEffect?: ExtrasFor;
  /** Added only to a part that creates a task: the check that the store's format is supported. */
  readonly layoutCheck: () => Extras | undefined;
  /** A nearly full store accepts the tasks, as a part of work in progress. */
  readonly isAdmitted?: boolean;
  /**
   * Set if the commits are only collected in memory (a "draft"), to be stored later as one. The
   * enqueue then counts only once the draft is applied.
   */
  readonly draft?: { whenApplied(act: () => void): void } | undefined;
}

/** The result of enqueuing one task. */
export interface EnqueueReceipt {
  readonly id: string;
  readonly revision: Revision;
  /** False if a task with this id or claim existed already. */
  readonly created: boolean;
  /** True if the existing task now has the input of this call. */
  readonly replaced?: boolean;
  /** @internal The task, if it was enqueued in an SQL transaction; created after `revision`. */
  readonly deposited?: CallInTransaction;
  /** True if it is decided only after that SQL transaction whether the call joins another task. */
  readonly requested?: boolean;
}

/** How {@link enqueuePart} departs from its usual guards. */
interface Conditions {
  readonly staleClaim?: Revision;
  /** A nearly full store accepts the task. */
  readonly isAdmitted?: boolean | undefined;
}

/**
 * Builds the part that creates a task: its spec, its entry in its queue or among the scheduled
 * tasks, the entries for its deadlines and tags, and its claim. Most tasks need only the first two.
 *
 * The part applies if no task has this id, the store has space, and the claim is absent or still
 * has the revision `staleClaim`. A refusal returns the existing spec, and then the claim. After
 * a lost response, the spec shows whether the part was applied, because its ULID is unique.
 */
export function enqueuePart(
  spec: SpecRecord,
  encoded: Uint8Array,
  { staleClaim = 0, isAdmitted }: Conditions = {},
): Part {
  const key = taskKey(spec.id, "spec");
  const claim = claimAddition(spec, staleClaim);
  const writes = [put(key, encoded)].concat(firstWrites(spec, encoded));
  // A step is part of accepted work, whose space is freed only after its workflow has ended.
  const guards = spec.parent || isAdmitted ? [keyAbsent(key)] : [keyAbsent(key), HAS_SPACE];
  const otherwise = [key];
  writes.push(...deadlineWrites(spec), ...claim.writes);
  guards.push(...claim.guards);
  otherwise.push(...claim.otherwise);
  // A given id may be that of a task which is being removed.
  if (hasGivenId(spec) && !spec.parent) otherwise.push(removingKey(spec.id));
  // Tells the task's agent to keep a slot for it.
  if (spec.agent !== undefined && spec.dueAt === undefined) {
    for (const expected of expectedEntry(spec, undefined))
      writes.push(put(expected.key, expected.value()));
  }
  if (spec.tags) writes.push(...tagWrites(spec));
  return { guards, writes, otherwise, witness: key };
}

/** Counts a refusal as applied if it has found this very task, which an earlier try has stored. */
export function ownResult(part: Part, result: PartResult): PartResult {
  const [existing] = result.reads;
  if (result.applied || !existing || !isOwnValue(part, existing)) return result;
  return { applied: true, revision: existing.modRevision, reads: [] };
}

/**
 * Interprets the result of {@link enqueuePart} for a task without a claim. If it was refused, the
 * caller checks the join with `requireNoClash`.
 *
 * @throws StoreNearlyFullError (`STORE_NEARLY_FULL`) when the store accepts no new tasks.
 */
export function receiptOf(
  { id }: Pick<SpecRecord, "id">,
  { applied, revision, reads: [existing] }: PartResult,
): EnqueueReceipt {
  if (!applied && !existing) throw nearlyFull(id);
  return { id, revision, created: applied };
}

/**
 * Joins the task that has the id, after {@link enqueuePart} was refused. Throws like
 * {@link receiptOf}, or `ID_TAKEN`, `TAG_MISMATCH` or `TASK_CANCELLING`.
 */
export async function joinById(
  store: Store,
  spec: SpecRecord,
  refusal: PartResult,
): Promise<EnqueueReceipt> {
  try {
    const receipt = receiptOf(spec, refusal);
    await requireNoClash(store, spec, refusal.reads[0] as Entry);
    await requireJoinableById(store, spec, refusal.reads);
    return receipt;
  } catch (error) {
    // If the part was sent again after a lost response, the first request may still reach the store
    // and be applied. So the error must not say that nothing was stored.
    throw refusal.resent ? asUnknown(error) : error;
  }
}

/** The error for a task that was refused although neither its id nor its claim was taken. */
export function nearlyFull(id: string): StoreNearlyFullError {
  return new StoreNearlyFullError(
    `The store is nearly full, so task ${id} was not accepted. Accepted work goes first. ` +
      "Free space or raise the quota (etask doctor shows the usage), then try again.",
  );
}

/**
 * Rewrites the error of a store that did not confirm an enqueue, so that it says whether the task
 * may exist and how to repeat the call safely. The new error has the task's `id`, for enqueuing it
 * again. A debounce needs no id, because its key makes one task of several calls. Any other error
 * is returned unchanged.
 */
export function explainedIfUnconfirmed(
  error: unknown,
  { claim, signal, options, once }: EnqueueRequest,
  id: string,
): unknown {
  if (!isUnavailable(error) && !(error instanceof StoreClosedError)) return error;
  const { applied, code, cause } = error;
  const joins = claim?.kind === "debounce";
  const isItem = options.settings.collected !== undefined;
  const itemAgain = once
    ? "Repeating the call is safe."
    : "Repeating the call may add the item twice, because it has no id.";
  const taskAgain = joins
    ? "Repeating the call is safe: it joins the task with the same key if that has not started."
    : "Enqueue it again with the same id: that creates no duplicate.";
  const again = isItem ? itemAgain : taskAgain;
  const subject = signal ? `The signal for task ${id}` : `Task ${id}`;
  const outcomeText =
    applied === "no"
      ? "was not accepted by this call."
      : `may have been accepted, or may still be. ${signal ? SIGNAL_AGAIN : again}`;
  const text = `${isItem ? "The item" : subject} ${outcomeText} ${error.message}`;
  const errorByCode = {
    STORE_CLOSED: () => new StoreClosedError(text, applied),
    STORE_FULL: () => new StoreFullError(text, applied, cause),
    STORE_UNAVAILABLE: () => new StoreUnavailableError(text, applied, cause),
  };
  return Object.assign(errorByCode[code](), joins ? undefined : { id });
}

/**
 * Publishes `etask:task:enqueued`, once for each group of consecutive tasks that have the same name
 * and queue, and were all created or all joined.
 */
export class EnqueuedTally {
  #group: Omit<Events["etask:task:enqueued"], "count"> | undefined;
  #count = 0;

  /** Counts one task, if the event has listeners. */
  add({ name, queue }: SpecRecord, { created }: EnqueueReceipt): void {
    if (!hasListeners("etask:task:enqueued")) return;
    const how = created ? "created" : "joined";
    const before = this.#group;
    if (before?.name !== name || before.queue !== queue || before.how !== how) {
      this.flush();
      this.#group = { name, queue, how };
    }
    this.#count += 1;
  }

  /** Publishes what was counted. */
  flush(): void {
    if (this.#group) publish("etask:task:enqueued", { ...this.#group, count: this.#count });
    this.#group = undefined;
    this.#count = 0;
  }
}

import type { Events } from "../../base/events/event-payloads.ts";
import { hasListeners, publish } from "../../base/events/events.ts";
import type { Extras, ExtrasFor } from "../../store/extras.ts";
import { keyAbsent, type Part, put } from "../../store/part.ts";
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
import { type DepositedCall, requireSameName } from "../../task/enqueue/same-name.ts";
import { deadlineWrites } from "../../task/indexes/deadline-entries.ts";
import { tagWrites } from "../../task/indexes/tag-index.ts";
import { ADMISSION_KEY, taskKey } from "../../task/keys/keyspace.ts";
import { removingKey } from "../../task/keys/step-keys.ts";
import { expectedEntry, firstEntry } from "../../task/records/index-entries.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { claimAddition } from "../moves/claim-part.ts";
import { ENQUEUE_OBSERVER } from "./enqueue-observer.ts";

const HAS_SPACE = keyAbsent(ADMISSION_KEY);
const SIGNAL_AGAIN = "Repeating the call is safe only if it has a signalId.";

/** Commits a new task, and lets a worker of this process begin it at once if one is free. */
export type BeginNew = (
  part: Part,
  commit: (part: Part) => Promise<PartResult>,
) => Promise<PartResult>;

/** What the caller of an enqueue adds to its commits. */
export interface EnqueueExtras {
  /** For the part that creates the task, or that changes the task which it joins. */
  readonly ofEffect?: ExtrasFor;
  /** Only for the part that creates the task. */
  readonly ofNew: () => Extras | undefined;
  /** Set if the commits go to a draft, so that the enqueue counts only once that is applied. */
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
  /** @internal The task, if it was enqueued in a transaction; it is created after `revision`. */
  readonly deposited?: DepositedCall;
  /** True if it is decided only after that transaction whether the task joins another one. */
  readonly requested?: boolean;
}

/**
 * Creates a task: its spec, its entry in the ready or due index, the entries for its deadlines and
 * tags, and its claim.
 *
 * It applies if no task has this id, the store has space, and no task holds the claim; `claimSeen`
 * is the revision of an obsolete entry to replace. Most tasks need two writes. The spec is a
 * witness, because it contains the task's sequence, which is unique to this call.
 */
export function enqueuePart(spec: SpecRecord, encoded: Uint8Array, claimSeen: Revision = 0): Part {
  const key = taskKey(spec.id, "spec");
  const entry = firstEntry(spec, encoded);
  const claim = claimAddition(spec, claimSeen);
  const writes = [put(key, encoded), put(entry.key, entry.value())];
  const guards = [keyAbsent(key), HAS_SPACE];
  const otherwise = [key];
  writes.push(...deadlineWrites(spec), ...claim.writes);
  guards.push(...claim.guards);
  otherwise.push(...claim.otherwise);
  if (spec.sequence !== undefined && !spec.parent) otherwise.push(removingKey(spec.id));
  if (spec.agent !== undefined && spec.dueAt === undefined) {
    for (const expected of expectedEntry(spec, undefined))
      writes.push(put(expected.key, expected.value()));
  }
  if (spec.tags) writes.push(...tagWrites(spec));
  return { guards, writes, otherwise, witness: key };
}

/**
 * Interprets the result of {@link enqueuePart} for a task without a claim. If it was refused, the
 * caller checks the join with `requireSameName`.
 *
 * @throws StoreNearlyFullError (`STORE_NEARLY_FULL`) when the store accepts no new tasks.
 */
export function receiptOf(
  { id }: Pick<SpecRecord, "id">,
  { applied, revision, reads: [there] }: PartResult,
): EnqueueReceipt {
  if (!applied && !there) throw nearlyFull(id);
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
    await requireSameName(store, spec, refusal.reads[0] as Entry);
    await requireJoinableById(store, spec, refusal.reads);
    return receipt;
  } catch (error) {
    // The first copy of a part that was sent again may still arrive, and then be applied.
    throw refusal.resent ? asUnknown(error) : error;
  }
}

/** The error for a task that was refused although neither its id nor its claim was taken. */
export function nearlyFull(id: string): StoreNearlyFullError {
  return new StoreNearlyFullError(
    `The store is nearly full, so task ${id} was not accepted. Running tasks can finish. ` +
      "Free space or raise the quota (etask doctor shows the usage), then try again.",
  );
}

/**
 * Adds the task's id to the error of a store that did not confirm it, so that the caller can
 * enqueue it again with that id. For a debounce there is no id: its key makes one task of several
 * calls. Any other error is returned unchanged.
 */
export function unconfirmed(
  error: unknown,
  { claim, signal }: EnqueueRequest,
  id: string,
): unknown {
  if (!isUnavailable(error) && !(error instanceof StoreClosedError)) return error;
  const { applied, code, cause } = error;
  const joins = claim?.kind === "debounce";
  const again = joins
    ? "Repeating the call is safe: it joins the task with the same key if that has not started."
    : "Enqueue it again with the same id: that creates no duplicate.";
  const known =
    applied === "no"
      ? "was not accepted by this call."
      : `may have been accepted, or may still be. ${signal ? SIGNAL_AGAIN : again}`;
  const text = `${signal ? "The signal for task" : "Task"} ${id} ${known} ${error.message}`;
  const same = {
    STORE_CLOSED: () => new StoreClosedError(text, applied),
    STORE_FULL: () => new StoreFullError(text, applied, cause),
    STORE_UNAVAILABLE: () => new StoreUnavailableError(text, applied, cause),
  };
  return Object.assign(same[code](), joins ? undefined : { id });
}

/** Publishes `etask:task:enqueued`, once for consecutive tasks of one kind. */
export class EnqueuedTally {
  #kind: Omit<Events["etask:task:enqueued"], "count"> | undefined;
  #count = 0;

  /** Counts one task, if the event has listeners. */
  add({ name, queue }: SpecRecord, { created }: EnqueueReceipt): void {
    ENQUEUE_OBSERVER.getStore()?.(name, created);
    if (!hasListeners("etask:task:enqueued")) return;
    const how = created ? "created" : "joined";
    const before = this.#kind;
    if (before?.name !== name || before.queue !== queue || before.how !== how) {
      this.flush();
      this.#kind = { name, queue, how };
    }
    this.#count += 1;
  }

  /** Publishes what was counted. */
  flush(): void {
    if (this.#kind) publish("etask:task:enqueued", { ...this.#kind, count: this.#count });
    this.#kind = undefined;
    this.#count = 0;
  }
}

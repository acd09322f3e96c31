/**
 * Enqueues tasks inside the caller's own PostgreSQL transaction (the option `tx`), so that they
 * exist only if that transaction commits.
 *
 * The call inserts a "deposit" into the store's inbox table: a row with the writes of an ordinary
 * enqueue. After the commit, the store applies these writes if the task's id is still free.
 * Otherwise it puts the task's spec under `refused/`, and the Beat passes that to `settleDeposit`.
 *
 * A call that needs more decisions, such as one with `unique`, is stored as a request instead,
 * which a process carries out after the commit (`broker/requests/`).
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { type BoundedStore, givenUp } from "../../store/bounded-store.ts";
import {
  type Deposit,
  FOLLOWS_REQUEST,
  type NewValue,
  REQUEST_PREFIX,
  type StoreInbox,
  unwritten,
} from "../../store/inbox.ts";
import { del, keyAbsent, keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Entry, PartResult, Store } from "../../store/store.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { warnOfOtherInput } from "../../task/enqueue/call-warnings.ts";
import { checkJoinWithOtherInput, mayRefuseJoin } from "../../task/enqueue/cancelling.ts";
import { callInTransaction, clashWith, requireNoClash } from "../../task/enqueue/join-check.ts";
import { failureOf } from "../../task/failure.ts";
import { tagWrites } from "../../task/indexes/tag-index.ts";
import { refusedDepositKey, taskKey } from "../../task/keys/keyspace.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE } from "../../task/keys/names.ts";
import { removingKey } from "../../task/keys/step-keys.ts";
import { usesSeeds } from "../../task/processes/known-layout.ts";
import type { LayoutMonitor } from "../../task/processes/layout-monitor.ts";
import { joinTask, readOr } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { decodeSpec } from "../../task/records/decode.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { hasGivenId } from "../../task/records/position.ts";
import { isNewerRecord } from "../../task/records/record-schema.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { withPublishedHook } from "../moves/hook.ts";
import { movePart } from "../moves/move.ts";
import { readRetention } from "../moves/retention.ts";
import { type EnqueueReceipt, enqueuePart } from "./enqueue.ts";
import type { EncodedSpec, SpecStamp } from "./spec.ts";

/** The fields of the failed task that stands for a deposit which cannot be decoded. */
const UNREADABLE = { name: "unreadable", queue: DEFAULT_QUEUE, priority: DEFAULT_PRIORITY };

/** The records that show whether a task is being cancelled or removed. */
const STATE_RECORDS = ["state", "cancel", "progress"] as const;

/** A task to deposit. `sequence` is the ULID of its call, which its spec need not have. */
interface DepositedSpec extends EncodedSpec {
  readonly sequence: string;
}

/**
 * Returns the store's inbox, for enqueues of which at least one has `tx`. With `layout`, the inbox
 * also checks that this version supports the store's data format.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming what cannot be done in a transaction.
 */
export function inboxFor(
  { inbox, url }: Store,
  layout: LayoutMonitor | undefined,
  requests: readonly Pick<EnqueueRequest, "tx">[] = [],
): StoreInbox {
  if (!inbox) {
    const kind = url?.split(":", 1)[0] ?? "memory";
    throw new InvalidOptionsError(
      `tx needs a postgres: store in the database of the transaction, and this store is ${kind}:. ` +
        "Change the store URL, or remove tx and make the call after the commit.",
    );
  }
  if (requests.some(({ tx }) => tx !== requests[0]?.tx)) {
    throw new InvalidOptionsError("tx must be the same for all tasks of one call.");
  }
  return layout?.checking(inbox) ?? inbox;
}

/** Reads entries in a caller's transaction. */
export interface TransactionReader {
  read(keys: readonly string[]): Promise<Entry[]>;
  get(key: string): Promise<Entry | undefined>;
}

/** Reads in `tx`, within the timeout and signal of `store`. The entries have no real revision. */
export function readerIn(store: BoundedStore, inbox: StoreInbox, tx: unknown): TransactionReader {
  const read = async (keys: readonly string[]) =>
    (await store.until(() => inbox.read(tx, keys))).map(unwritten);
  return { read, get: async (key) => (await read([key]))[0] };
}

/**
 * Deposits tasks. A call whose id exists already gets that task, as without a transaction.
 *
 * @throws IdTakenError (`ID_TAKEN`) when an id belongs to a task of another name; then nothing is
 *   deposited.
 * @throws FOLLOWS_REQUEST when the transaction has stored a request, which a deposit would
 *   overtake.
 */
export async function depositTasks(
  store: BoundedStore,
  inbox: StoreInbox,
  tx: unknown,
  tasks: readonly DepositedSpec[],
): Promise<EnqueueReceipt[]> {
  const reader = readerIn(store, inbox, tx);
  // Only an id that the caller has given can exist already.
  const withGivenId = tasks.map(({ spec }) => spec).filter(hasGivenId);
  const existing: Map<string, Entry> =
    withGivenId.length > 0 ? await readExisting(store, reader, withGivenId) : new Map();
  // Each new task is added to `existing`, so that a later call with its id gets that task.
  const newTasks = new Map<string, DepositedSpec>();
  for (const task of tasks) {
    const key = taskKey(task.spec.id, "spec");
    const existingSpec = existing.get(key);
    if (existingSpec) {
      await requireNoClash(reader, task.spec, existingSpec);
      const first = newTasks.get(task.spec.id);
      if (first) warnOfOtherInput(store, task.spec, first.spec);
    } else {
      newTasks.set(task.spec.id, task);
      existing.set(key, unwritten({ key, value: task.bytes }));
    }
  }
  const insert = () => inbox.put(tx, [...newTasks.values()].map(depositOf));
  const revision = await store.until(insert).catch((error: unknown) => {
    // The statement cannot be taken back, so only a rollback makes sure that there is no task.
    throw store.signal?.aborted ? givenUp(store.signal, "unknown") : error;
  });
  return tasks.map((task) => {
    const created = newTasks.get(task.spec.id) === task;
    const existingSpec = created ? undefined : existing.get(taskKey(task.spec.id, "spec"));
    const deposited = callInTransaction(
      task.spec,
      existingSpec && readOr(existingSpec, decodeSpec),
    );
    return { id: deposited.id, revision, created, deposited };
  });
}

/** Reads the specs that have these ids. Throws if such a task is being cancelled or removed. */
async function readExisting(store: Store, reader: TransactionReader, specs: readonly SpecRecord[]) {
  const keys = specs.flatMap(({ id }) => [taskKey(id, "spec"), removingKey(id)]);
  // The inbox has a value at `REQUEST_PREFIX` itself if this transaction has stored a request.
  const entries = await reader.read([...keys, REQUEST_PREFIX]);
  const existing = new Map(entries.map((entry) => [entry.key, entry]));
  if (existing.has(REQUEST_PREFIX)) throw FOLLOWS_REQUEST;
  for (const spec of specs) {
    const specEntry = existing.get(taskKey(spec.id, "spec"));
    const removalMarker = existing.get(removingKey(spec.id));
    if (!specEntry || !mayRefuseJoin(spec, [specEntry, removalMarker])) continue;
    const records = await reader.read(STATE_RECORDS.map((record) => taskKey(spec.id, record)));
    checkJoinWithOtherInput(store, spec, joinTask([specEntry, ...records], 0));
  }
  return existing;
}

function depositOf({ spec, bytes, sequence }: DepositedSpec): Deposit {
  // The enqueue of a task without `unique` or the like has only puts, beginning with the spec.
  const [specPut, ...others] = enqueuePart(spec, bytes).writes as readonly NewValue[];
  return { ...(specPut as NewValue), others, refusedKey: refusedDepositKey(sequence) };
}

/**
 * Decides what becomes of a deposit under `refused/`, and deletes the entry:
 *
 * - If the task that has its id has the same name, the deposit was a duplicate.
 * - If that task is gone again, the deposit becomes a task after all.
 * - Otherwise it becomes a failed task, with the entry's key as its id, so that people can see it
 *   and retry it.
 */
export async function settleDeposit(store: Store, entry: Entry, stamp: SpecStamp): Promise<void> {
  const guards = [keyUnchanged(entry.key, entry.modRevision)];
  const writes = [del(entry.key)];
  const spec = readOr(entry, decodeSpec);
  // A record of a newer etask is left alone.
  if (!spec && isNewerRecord(entry.value)) return;
  let failure: unknown = new Error("A row of the inbox does not describe a task.");
  if (spec) {
    const part = enqueuePart(spec, entry.value);
    const [result] = await store.commit([
      { ...part, guards: [...part.guards, ...guards], writes: [...part.writes, ...writes] },
    ]);
    const [existingSpec] = (result as PartResult).reads;
    // No task has the id: either the deposit is a task now, or the entry is left for another try.
    if (!existingSpec) return;
    failure = await clashWith(store, spec, existingSpec);
  }
  if (failure === undefined) {
    await store.commit([{ guards, writes }]);
    return;
  }
  const failed: SpecRecord = { ...(spec ?? { ...UNREADABLE, ...stamp }), id: entry.key };
  const end = await failedAtOncePart(store, failed, failure, stamp.createdAt);
  await store.commit([{ guards: [...guards, ...end.guards], writes: [...writes, ...end.writes] }]);
}

/** Builds the part that creates a task as already failed, without an attempt, if its id is free. */
export async function failedAtOncePart(
  store: Store,
  failed: SpecRecord,
  failure: unknown,
  now: number,
): Promise<Part> {
  const { failedMs } = await readRetention(store, failed, failed.queue);
  const from = currentState(failed, undefined);
  const state = toEnded(from, "failed", now, failedMs, { error: failureOf(failure) });
  const key = taskKey(failed.id, "spec");
  const also = [put(key, formatOf(failed).encode(failed)), ...tagWrites(failed)];
  // The failure starts the task type's `onFailed` hook, if workers have published one.
  const { spec } = await withPublishedHook(store, { spec: failed });
  const options = { guards: [keyAbsent(key)], also, seeds: usesSeeds(store) };
  return { ...movePart(spec, from, state, options), witness: key };
}

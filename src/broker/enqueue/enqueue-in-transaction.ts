/**
 * Enqueues tasks within a transaction of the caller, through the store's inbox.
 *
 * The transaction leaves a deposit: a row with the writes of an ordinary enqueue. The store applies
 * them after the commit if the id is still free. A call that needs more decisions, such as one with
 * `unique`, leaves a request instead (`broker/requests/`), as do all later calls. If the id was
 * taken meanwhile, the store keeps the spec under `refused/`, and the Beat decides what that means
 * (`settleDeposit`).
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
import { mayRefuseJoin, requireOtherJoinable } from "../../task/enqueue/cancelling.ts";
import { clashWith, depositedCall, requireSameName } from "../../task/enqueue/same-name.ts";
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
import { isNewerRecord } from "../../task/records/record-members.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { withPublishedHook } from "../moves/hook.ts";
import { movePart } from "../moves/move.ts";
import { readRetention } from "../queues/queue-settings.ts";
import { type EnqueueReceipt, enqueuePart } from "./enqueue.ts";
import type { EncodedSpec, SpecFacts } from "./spec.ts";

const UNREADABLE = { name: "unreadable", queue: DEFAULT_QUEUE, priority: DEFAULT_PRIORITY };

/** A task to deposit, with the fresh ULID of its call. */
export interface DepositedSpec extends EncodedSpec {
  readonly sequence: string;
}

/**
 * The inbox for requests of which some have a transaction.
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

/** Reads in `tx` until the caller of `store` gives up. */
export function readerIn(store: BoundedStore, inbox: StoreInbox, tx: unknown): TransactionReader {
  const read = async (keys: readonly string[]) =>
    (await store.until(() => inbox.read(tx, keys))).map(unwritten);
  return { read, get: async (key) => (await read([key]))[0] };
}

/**
 * Deposits tasks. Those whose id exists already join that task, as without a transaction.
 *
 * @throws IdTakenError (`ID_TAKEN`) when an id belongs to a task of another name; then nothing is
 *   deposited.
 */
export async function depositTasks(
  store: BoundedStore,
  inbox: StoreInbox,
  tx: unknown,
  tasks: readonly DepositedSpec[],
): Promise<EnqueueReceipt[]> {
  const named = tasks.filter(({ spec }) => spec.sequence !== undefined);
  const keys = named.flatMap(({ spec }) => [taskKey(spec.id, "spec"), removingKey(spec.id)]);
  const reader = readerIn(store, inbox, tx);
  const found = keys.length > 0 ? await reader.read([...keys, REQUEST_PREFIX]) : [];
  const existing = new Map(found.map((entry) => [entry.key, entry]));
  if (existing.has(REQUEST_PREFIX)) throw FOLLOWS_REQUEST;
  for (const { spec } of named) {
    const there = existing.get(taskKey(spec.id, "spec"));
    if (!there || !mayRefuseJoin(spec, [there, existing.get(removingKey(spec.id))])) continue;
    const own = (["state", "cancel", "progress"] as const).map((part) => taskKey(spec.id, part));
    const records = await reader.read(own);
    requireOtherJoinable(store, spec, joinTask([there, ...records], 0));
  }
  const fresh = new Map<string, DepositedSpec>();
  for (const task of tasks) {
    const key = taskKey(task.spec.id, "spec");
    const there = existing.get(key);
    if (there) {
      await requireSameName(reader, task.spec, there);
      const first = fresh.get(task.spec.id);
      if (first) warnOfOtherInput(store, task.spec, first.spec);
    } else {
      fresh.set(task.spec.id, task);
      existing.set(key, unwritten({ key, value: task.bytes }));
    }
  }
  const deposited = store.until(() => inbox.put(tx, [...fresh.values()].map(depositOf)));
  const revision = await deposited.catch((error: unknown) => {
    // The statement cannot be taken back, so only a rollback makes sure that there is no task.
    throw store.signal?.aborted ? givenUp(store.signal, "unknown") : error;
  });
  return tasks.map((task) => {
    const created = fresh.get(task.spec.id) === task;
    const joined = created ? undefined : existing.get(taskKey(task.spec.id, "spec"));
    const deposited = depositedCall(task.spec, joined && readOr(joined, decodeSpec));
    return { id: deposited.id, revision, created, deposited };
  });
}

function depositOf({ spec, bytes, sequence }: DepositedSpec): Deposit {
  // Without a claim, an enqueue only puts, and its spec comes first.
  const [own, ...others] = enqueuePart(spec, bytes).writes as readonly NewValue[];
  return { ...(own as NewValue), others, refusedKey: refusedDepositKey(sequence) };
}

/**
 * Settles an entry of `refused/`. If a task of the same name has the id, the deposit has joined it.
 * If that task is gone again, the deposit becomes a task after all. Otherwise it becomes a failed
 * task whose id is the entry's key, so that it shows, and can be retried.
 */
export async function settleDeposit(store: Store, entry: Entry, facts: SpecFacts): Promise<void> {
  const now = facts.createdAt;
  const guards = [keyUnchanged(entry.key, entry.modRevision)];
  const writes = [del(entry.key)];
  const spec = readOr(entry, decodeSpec);
  if (!spec && isNewerRecord(entry.value)) return;
  let failure: unknown = new Error("A row of the inbox does not describe a task.");
  if (spec) {
    const part = enqueuePart(spec, entry.value);
    const whole = {
      ...part,
      guards: [...part.guards, ...guards],
      writes: [...part.writes, ...writes],
    };
    const [there] = ((await store.commit([whole]))[0] as PartResult).reads;
    if (!there) return;
    failure = await clashWith(store, spec, there);
  }
  if (failure === undefined) {
    await store.commit([{ guards, writes }]);
    return;
  }
  const failed: SpecRecord = { ...(spec ?? { ...UNREADABLE, ...facts }), id: entry.key };
  const own = await failedAtOncePart(store, failed, failure, now);
  await store.commit([{ guards: [...guards, ...own.guards], writes: [...writes, ...own.writes] }]);
}

/** Creates a task that has failed without an attempt, if its id is free. */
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
  const { spec } = await withPublishedHook(store, { spec: failed });
  const facts = { guards: [keyAbsent(key)], also, seeds: usesSeeds(store) };
  return { ...movePart(spec, from, state, facts), witness: key };
}

/**
 * Stores a call that a user makes inside a database transaction (`tx`) as a request: a row in the
 * store's inbox table, which a process carries out after the transaction has committed. This is for
 * calls whose effect depends on the store's state at that time: a signal, a cancel, or an enqueue
 * with `unique` or the like. Plain enqueues that must not overtake a request come here too.
 *
 * All reads and writes use the transaction's own connection.
 */

import { fieldsIn } from "../../base/values/json.ts";
import { type BoundedStore, givenUp } from "../../store/bounded-store.ts";
import { REQUEST_PREFIX, type StoreInbox, unwritten } from "../../store/inbox.ts";
import { LARGE_LIMITS, limitsOf } from "../../store/limits.ts";
import type { Revision } from "../../store/store.ts";
import { requireKey } from "../../task/codec/codec.ts";
import { claimOf } from "../../task/define/claim.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import {
  callInTransaction,
  clashWith,
  creatorOf,
  PRESUMES_TAGS,
} from "../../task/enqueue/join-check.ts";
import { checkOwnKey } from "../../task/enqueue/own-key.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { joinTask, readOr } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { decodeClaim, decodeState } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { TaskState } from "../../task/records/state.ts";
import { TagMismatchError } from "../../task/tags.ts";
import type { PlainGuard } from "../definitions/plain-guard.ts";
import type { EnqueueReceipt } from "../enqueue/enqueue.ts";
import { readerIn, type TransactionReader } from "../enqueue/enqueue-in-transaction.ts";
import type { SentSignal } from "../moves/signal.ts";
import { type RequestRecord, requestDeposit } from "./request-record.ts";

/** A checked call of `delay` or `signalOrStart`. */
interface CheckedEnqueue {
  readonly request: EnqueueRequest;
  readonly spec: SpecRecord;
  readonly signal: SentSignal | undefined;
}

/**
 * Stores a request for each enqueue. Whether it creates a task or joins an existing one is decided
 * after the commit, so the receipts only say `requested`.
 *
 * @throws TagMismatchError (`TAG_MISMATCH`) if another tenant's task has one of the ids already, so
 *   that the caller does not go on to use that id.
 */
export async function requestTasks(
  store: BoundedStore,
  inbox: StoreInbox,
  tx: unknown,
  enqueues: readonly CheckedEnqueue[],
): Promise<EnqueueReceipt[]> {
  const reader = readerIn(store, inbox, tx);
  await requireIdsOfSameTenant(reader, enqueues);
  for (const call of enqueues) await checkClaimOfCaller(reader, call);
  const deposits = enqueues.map(({ request: enqueue, spec, signal }) => {
    const { id, name, tags, createdAt: at } = spec;
    const call = withCallId(enqueue, spec);
    const { tx: _tx, signal: _signal, caller: _caller, allowPlain: _allowPlain, ...task } = call;
    const sent = signal && { signal: signal.name, value: signal.value, options: { id: signal.id } };
    const op = signal ? "signalOrStart" : "enqueue";
    return requestDeposit({ op, id, at, name, tags, task, ...sent }, limitsOf(store));
  });
  const revision = await store
    .until(() => inbox.put(tx, deposits))
    .catch((error: unknown) => {
      // If the caller gave up meanwhile, it is unknown whether the rows were inserted.
      throw store.signal?.aborted ? givenUp(store.signal, "unknown") : error;
    });
  return enqueues.map(({ spec }) => {
    // The handle keeps this description of the call, to recognize its task later. The caller of an
    // enqueue by name does not know whether the type has tags, and so presumes that it has.
    const deposited = { ...callInTransaction(spec), [PRESUMES_TAGS]: spec.byName !== undefined };
    return { id: spec.id, revision, created: false, requested: true, deposited };
  });
}

/**
 * The handle of an enqueue by name recognizes its task by a unique id of the call. That is normally
 * the spec's `sequence`, but the task gets a new one when the request is carried out. So the id is
 * stored as the setting `call`; every release copies the settings into the spec.
 */
function withCallId(request: EnqueueRequest, spec: SpecRecord): EnqueueRequest {
  if (!spec.byName) return request;
  const settings = { ...request.options.settings, call: creatorOf(spec) };
  return { ...request, options: { ...request.options, settings } };
}

/** Throws if an id that the caller has chosen belongs to a task with other tags. */
async function requireIdsOfSameTenant(
  reader: TransactionReader,
  enqueues: readonly CheckedEnqueue[],
): Promise<void> {
  // A spec has its own `sequence` only if its id was not generated.
  const withChosenId = enqueues.filter(({ spec }) => spec.sequence !== undefined);
  if (withChosenId.length === 0) return;
  const found = await reader.read(withChosenId.map(({ spec }) => taskKey(spec.id, "spec")));
  const specEntries = new Map(found.map((entry) => [entry.key, entry]));
  for (const { spec } of withChosenId) {
    const existing = specEntries.get(taskKey(spec.id, "spec"));
    const clash = existing && (await clashWith(reader, spec, existing));
    if (clash instanceof TagMismatchError) throw clash;
  }
}

/**
 * Checks whether a handler (the task `caller`) enqueues with the claim that its own task holds.
 * This must happen now, because after the commit the handler can no longer be told.
 */
async function checkClaimOfCaller(reader: TransactionReader, call: CheckedEnqueue): Promise<void> {
  const { caller } = call.request;
  if (caller === undefined || call.signal) return;
  const claim = await reader.get(claimOf(call.spec) as string);
  if (!claim || readOr(claim, decodeClaim)?.id !== caller) return;
  const state = await reader.get(taskKey(caller, "state"));
  checkOwnKey(call.spec, caller, state && readOr(state, decodeState));
}

/** Stores a request for a signal or a cancel. Returns the task's state as seen in `tx`. */
export async function requestChange(
  inbox: StoreInbox,
  tx: unknown,
  record: RequestRecord,
  plainGuard?: PlainGuard,
): Promise<{ readonly revision: Revision; readonly state: TaskState }> {
  const { id, value } = record;
  const found = await inbox.read(tx, [taskKey(id, "spec"), taskKey(id, "state")]);
  const task = joinTask(found.map(unwritten), 0);
  // Throws if the task is encoded and this process lacks the codec's key for it.
  if (task && value !== undefined) requireKey(task.spec, "send it a value");
  // The request needs the task's name and tags, by which a codec chooses its key. If the task is
  // only requested so far, they come from that request. The one in this transaction is preferred,
  // because another tenant's open transaction may have requested the same id.
  const requested = inbox.pending(REQUEST_PREFIX + id, tx) ?? inbox.pending(REQUEST_PREFIX + id);
  const { name, tags } = task?.spec ?? fieldsIn(requested?.value);
  if (value !== undefined && typeof name === "string") {
    await plainGuard?.checkChange({ name }, `send task ${id} a value`, { inbox, tx });
  }
  // Only PostgreSQL has an inbox, so its size limits apply.
  const deposit = requestDeposit({ ...record, name, tags }, LARGE_LIMITS);
  const revision = await inbox.put(tx, [deposit]);
  return { revision, state: task ? currentState(task.spec, task.state).state : "pending" };
}

/**
 * The record of a send that has an id. It is *open* from before the first call, if the send cancels
 * or signals, and *done* after the last.
 *
 * The revision at which it was created is the moment of the send, also for its repeats: they reach
 * no task that was enqueued later. Once it is done, a repeat only returns its report. It is stored
 * like an idempotency record, so the Beat removes it four days after its last write.
 *
 * A send with `tx` creates it as done, because its requests need no repeat to be carried out.
 */
import type { IdSource } from "../../base/time/ids.ts";
import { del, keyAbsent, keyUnchanged } from "../../store/part.ts";
import type { Entry, PartResult, Revision, Store } from "../../store/store.ts";
import { idempotencyRecordKey } from "../../task/keys/claim-keys.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { type EventReport, REQUESTED_REPORT } from "../../task/records/event-report.ts";
import type { ClaimRecord } from "../../task/records/records.ts";
import { claimWrites } from "../moves/claim-part.ts";
import { ID_RETENTION } from "../moves/retention.ts";

/** What a send knows of its first try. */
export interface SendState {
  /** The moment of the send. */
  readonly asOf: Revision;
  /** Set once the send is done. */
  readonly report?: EventReport | undefined;
}

type SendRecord = ClaimRecord & Pick<SendState, "report">;

/** The state of the send `once`; `undefined` if it has not begun. */
export async function readSend(store: Store, once: string): Promise<SendState | undefined> {
  const entry = await store.get(idempotencyRecordKey(once));
  return entry && stateOf(entry);
}

/** Fixes the moment of a send, unless another try has. Without `once`, it stores nothing. */
export async function beginSend(
  store: Store,
  once: string | undefined,
  now: number,
  nextSequence: IdSource,
): Promise<SendState> {
  if (once === undefined) return { asOf: await newestRevision(store, nextSequence) };
  // Takes in the tasks of the transactions that have committed.
  if (store.inbox) await currentRevision(store);
  const key = idempotencyRecordKey(once);
  const part = { guards: [keyAbsent(key)], writes: recordWrites(key, now), otherwise: [key] };
  const [{ revision, reads }] = (await store.commit([part])) as [PartResult];
  return reads[0] ? stateOf(reads[0]) : { asOf: revision };
}

/** Records the send `sendId`, which has `tx`. Returns the state of another that was first. */
export async function recordRequestedSend(
  store: Store,
  once: string,
  sendId: string,
  now: number,
): Promise<SendState | undefined> {
  const key = idempotencyRecordKey(once);
  const writes = recordWrites(key, now, REQUESTED_REPORT, sendId);
  const [result] = await store.commit([{ guards: [keyAbsent(key)], writes, otherwise: [key] }]);
  const [first] = (result as PartResult).reads;
  return first && readOr(first, decodeClaim)?.id !== sendId ? stateOf(first) : undefined;
}

/** Marks a send as done, unless another try has. Its record then outlasts those of its starts. */
export async function finishSend(
  store: Store,
  once: string,
  { asOf, report }: SendState,
  now: number,
): Promise<void> {
  const key = idempotencyRecordKey(once);
  await store.commit([
    { guards: [keyUnchanged(key, asOf)], writes: recordWrites(key, now, report) },
  ]);
}

/** Where a read may lack the task that another process has just enqueued, it takes a commit. */
async function newestRevision(store: Store, nextSequence: IdSource): Promise<Revision> {
  if (store.hasLosslessWatches) return currentRevision(store);
  // Each send deletes its own unused key, because writes of one key cannot share a commit.
  const unused = idempotencyRecordKey(nextSequence());
  const [result] = await store.commit([{ guards: [], writes: [del(unused)] }]);
  return (result as PartResult).revision;
}

function recordWrites(key: string, now: number, report?: EventReport, id = "event") {
  const record: SendRecord = { id, until: now + ID_RETENTION.succeededMs, report };
  return claimWrites(key, record);
}

function stateOf(entry: Entry): SendState {
  const record: SendRecord | undefined = readOr(entry, decodeClaim);
  return { asOf: entry.createRevision, report: record?.report };
}

/**
 * Keeps the record that the store has lost writes, in a restore from a backup or in a failover
 * (`store/epochs.ts`). It is reported as a finding for a week or until an operator dismisses it, so
 * that someone reviews the affected tasks.
 *
 * Say the backup is from 9:00, the store fails at 9:50, and etask notices the restored store at
 * 10:05. Then `from` is about 9:00, `resumedAfter` is 9:50, and `at` is 10:05.
 *
 * There is only one record, at the key `restored`. If another loss happens while the finding is
 * open, the period is widened to cover both, so that the review misses neither.
 */
import { fieldsIn } from "../../base/values/json.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { PREFIX } from "../keys/families.ts";
import { heartbeatKey, RESTORED_KEY } from "../keys/keyspace.ts";
import { readOr } from "../read/task-reader.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-schema.ts";
import { encodeRecord } from "../records/records.ts";

/** The id under which the finding is dismissed. */
export const LOSS_FINDING_ID = "store:restored";

/** The `by` of queue pauses that wait for the review of a loss, as opposed to pauses by people. */
export const REVIEW_AUTHOR = "etask store restored";

/** For how long a loss is a finding, unless it is dismissed. */
const OPEN_MS = 7 * 86_400_000;

const LOSS = {
  /**
   * All writes before this time have survived. Absent if that is not known yet, and another process
   * may fill it in. 0 if it was unknown when two losses were merged.
   */
  from: "number?",
  /** When the loss was noticed. */
  at: "number",
  /** The restored store got no write before this time, so older records are from the backup. */
  resumedAfter: "number",
  /** Once the finding is dismissed: the revision at which the loss was recorded. */
  dismissed: "number?",
} as const;

/** The record at the key `restored`. */
export interface LossRecord extends RecordOf<typeof LOSS> {}

const decodeLoss: Decoder<LossRecord> = decoder(COMMON, LOSS);

/** The last recorded loss. */
export async function readLoss(store: Store): Promise<LossRecord | undefined> {
  const entry = await store.get(RESTORED_KEY);
  return entry && readOr(entry, decodeLoss);
}

/** The revision at which the last loss was recorded; 0 if there is none. */
export async function lossRevision(store: Store): Promise<Revision> {
  const entry = await store.get(RESTORED_KEY);
  // A dismissal rewrites the key, so it saves the earlier revision in `dismissed`.
  return entry ? (readOr(entry, decodeLoss)?.dismissed ?? entry.modRevision) : 0;
}

/** Whether a loss is still a finding. */
export function isOpenLoss({ at, dismissed }: LossRecord, now: number): boolean {
  return dismissed === undefined && now < at + OPEN_MS;
}

/** The command that resumes a queue. If it was paused for a review, that is the review. */
export function resumeCommand(queue: string, pausedBy: string | undefined): string {
  return pausedBy === REVIEW_AUTHOR ? "etask store review" : `etask queues resume ${queue}`;
}

/** The time of the last heartbeat that the leading Beat has written to the store. */
export async function lastHeartbeatAt(store: Store): Promise<number | undefined> {
  const { at } = fieldsIn((await store.get(heartbeatKey(PREFIX.task)))?.value);
  return typeof at === "number" ? at : undefined;
}

/**
 * Records a loss, and returns the resulting record. Several processes may notice the same loss. So
 * a record that was made after `lastAnswerAt`, when this process last reached the old store, is
 * taken to describe this loss. Without that time, the loss always counts as a new one.
 */
export async function recordLoss(
  store: Store,
  loss: LossRecord,
  lastAnswerAt: number = Number.POSITIVE_INFINITY,
): Promise<LossRecord> {
  const record = await changeLoss(store, (stored) => {
    const isSameLoss = stored !== undefined && stored.at > lastAnswerAt;
    if (!isSameLoss) return mergeLoss(stored, loss);
    const canFillInStart = stored.from === undefined && loss.from !== undefined;
    return canFillInStart ? { ...stored, from: loss.from } : stored;
  });
  return record ?? loss;
}

/** Merges a new loss with the stored record: widens an open one, and replaces any other. */
export function mergeLoss(stored: LossRecord | undefined, loss: LossRecord): LossRecord {
  if (!stored) return loss;
  // The stored record has either survived this loss or describes it. Either way, writes before its
  // `from` are safe, so that time can stand in for an unknown start.
  const from = loss.from ?? stored.from ?? 0;
  if (!isOpenLoss(stored, loss.at)) return { ...loss, from };
  return {
    from: Math.min(from, stored.from ?? 0),
    at: Math.max(loss.at, stored.at),
    resumedAfter: Math.min(loss.resumedAfter, stored.resumedAfter),
  };
}

/**
 * Dismisses the finding, and returns whether that changed anything. The record stays, for processes
 * that requeue the tasks of lost workers, and for those that notice the loss late.
 */
export async function dismissLoss(store: Store): Promise<boolean> {
  let changed = false;
  await changeLoss(store, (stored, revision) => {
    changed = stored !== undefined && stored.dismissed === undefined;
    return stored && changed ? { ...stored, dismissed: revision } : stored;
  });
  return changed;
}

/**
 * Updates the record by compare-and-swap, and retries after a conflict. `change` returns `stored`
 * to leave it as it is.
 */
function changeLoss(
  store: Store,
  change: (stored: LossRecord | undefined, revision: Revision) => LossRecord | undefined,
): Promise<LossRecord | undefined> {
  const attempt = async () => {
    const entry = await store.get(RESTORED_KEY);
    const stored = entry && readOr(entry, decodeLoss);
    const revision = entry?.modRevision ?? 0;
    const next = change(stored, revision);
    if (!next || next === stored) return stored;
    const guards = [keyUnchanged(RESTORED_KEY, revision)];
    const writes = [put(RESTORED_KEY, encodeRecord(next))];
    const [result] = await store.commit([{ guards, writes, witness: RESTORED_KEY }]);
    return result?.applied ? next : AGAIN;
  };
  return untilHeld(attempt, () => new StoreBusyError(`The key ${RESTORED_KEY} kept changing.`));
}

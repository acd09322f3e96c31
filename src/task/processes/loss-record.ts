/**
 * Records that the store has lost writes in a restore or failover (`store/epochs.ts`). There is one
 * record. A further loss widens its period, unless it was dismissed, so that no review is missed.
 */
import { fieldsIn } from "../../base/values/json.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { PREFIX } from "../keys/families.ts";
import { heartbeatKey, RESTORED_KEY } from "../keys/keyspace.ts";
import { readOr } from "../read/task-reader.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-members.ts";
import { encodeRecord } from "../records/records.ts";

/** The id under which the finding is dismissed. */
export const LOSS_FINDING_ID = "store:restored";

/** The author of the pauses for a review, by which they are told from those of people. */
export const REVIEW_AUTHOR = "etask store restored";

/** For how long a loss is a finding, unless it is dismissed. */
const OPEN_MS = 7 * 86_400_000;

const LOSS = {
  /** All earlier writes have survived. Absent or 0 if unknown; another process may still know. */
  from: "number?",
  /** When the loss was noticed. */
  at: "number",
  /** The restored store got no write before this time, so older records are from the backup. */
  resumedAfter: "number",
  /** Once the finding is dismissed: the revision at which the loss was recorded. */
  dismissed: "number?",
} as const;

/** `restored` */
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
  return entry ? (readOr(entry, decodeLoss)?.dismissed ?? entry.modRevision) : 0;
}

/** Whether a loss is still a finding. */
export function isOpenLoss({ at, dismissed }: LossRecord, now: number): boolean {
  return dismissed === undefined && now < at + OPEN_MS;
}

/** The command that leads to the end of a queue's pause, without skipping a review. */
export function resumeCommand(queue: string, pausedBy: string | undefined): string {
  return pausedBy === REVIEW_AUTHOR ? "etask store review" : `etask queues resume ${queue}`;
}

/** The time in the last heartbeat of a Beat. */
export async function lastHeartbeatAt(store: Store): Promise<number | undefined> {
  const { at } = fieldsIn((await store.get(heartbeatKey(PREFIX.task)))?.value);
  return typeof at === "number" ? at : undefined;
}

/**
 * Records a loss, and returns the record. One that was written after `recordedAfter` is taken to be
 * another process's record of the same loss.
 */
export async function recordLoss(
  store: Store,
  loss: LossRecord,
  recordedAfter: number = Number.POSITIVE_INFINITY,
): Promise<LossRecord> {
  const record = await changeLoss(store, (stored) => {
    if (!stored || stored.at <= recordedAfter) return lossAfter(stored, loss);
    const knowsMore = stored.from === undefined && loss.from !== undefined;
    return knowsMore ? { ...stored, from: loss.from } : stored;
  });
  return record ?? loss;
}

/** The record for a loss, given the one that is stored. */
export function lossAfter(stored: LossRecord | undefined, loss: LossRecord): LossRecord {
  if (!stored) return loss;
  // The stored record has survived this loss or describes it. Either way, its `from` is valid.
  const from = loss.from ?? stored.from ?? 0;
  if (!isOpenLoss(stored, loss.at)) return { ...loss, from };
  return {
    from: Math.min(from, stored.from ?? 0),
    at: Math.max(loss.at, stored.at),
    resumedAfter: Math.min(loss.resumedAfter, stored.resumedAfter),
  };
}

/** Ends the finding. The record stays, for rescuers and for processes that notice the loss late. */
export async function dismissLoss(store: Store): Promise<boolean> {
  let changed = false;
  await changeLoss(store, (stored, revision) => {
    if (!stored || stored.dismissed !== undefined) return stored;
    changed = true;
    return { ...stored, dismissed: revision };
  });
  return changed;
}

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

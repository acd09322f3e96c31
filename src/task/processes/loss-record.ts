/**
 * The record that the store has lost writes (`store/epochs.ts`). There is one: a loss that follows
 * an open one widens it, so that nothing which still needs a review is forgotten.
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
  const record = await changeLoss(store, (known) => {
    if (!known || known.at <= recordedAfter) return lossAfter(known, loss);
    const knowsMore = known.from === undefined && loss.from !== undefined;
    return knowsMore ? { ...known, from: loss.from } : known;
  });
  return record ?? loss;
}

/** The record for a loss, given the one that is stored. */
export function lossAfter(known: LossRecord | undefined, loss: LossRecord): LossRecord {
  if (!known) return loss;
  // The known record has survived or is about this loss. Either way, its start holds.
  const from = loss.from ?? known.from ?? 0;
  if (!isOpenLoss(known, loss.at)) return { ...loss, from };
  return {
    from: Math.min(from, known.from ?? 0),
    at: Math.max(loss.at, known.at),
    resumedAfter: Math.min(loss.resumedAfter, known.resumedAfter),
  };
}

/** Ends the finding. The record stays, for rescuers and for processes that notice the loss late. */
export async function dismissLoss(store: Store): Promise<boolean> {
  let changed = false;
  await changeLoss(store, (known, revision) => {
    if (!known || known.dismissed !== undefined) return known;
    changed = true;
    return { ...known, dismissed: revision };
  });
  return changed;
}

function changeLoss(
  store: Store,
  change: (known: LossRecord | undefined, revision: Revision) => LossRecord | undefined,
): Promise<LossRecord | undefined> {
  const attempt = async () => {
    const entry = await store.get(RESTORED_KEY);
    const known = entry && readOr(entry, decodeLoss);
    const revision = entry?.modRevision ?? 0;
    const next = change(known, revision);
    if (!next || next === known) return known;
    const guards = [keyUnchanged(RESTORED_KEY, revision)];
    const writes = [put(RESTORED_KEY, encodeRecord(next))];
    const [result] = await store.commit([{ guards, writes, witness: RESTORED_KEY }]);
    return result?.applied ? next : AGAIN;
  };
  return untilHeld(attempt, () => new StoreBusyError(`The key ${RESTORED_KEY} kept changing.`));
}

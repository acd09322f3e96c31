/**
 * Refuses new tasks while the store is nearly full, so that existing tasks can still finish.
 *
 * A process that finds {@link CLOSE_SHARE} of the quota used creates the key `beat/admission`. The
 * enqueue of a top-level task applies only while that key is absent. A process that finds less than
 * {@link OPEN_SHARE} used deletes the key, which also works when the store is out of space. The key
 * is the only state, and both writes are conditional. So any number of processes agree, and a key
 * deleted by hand is created again.
 *
 * "Used" is the size of the records and their history, not of the database file, although etcd
 * raises its out-of-space alarm by the size of the file. The file never shrinks without a
 * defragmentation, and grows only when its free space does not suffice: it can stay at 90 % of the
 * quota for ever, half empty, without a problem. The used size is what makes the file grow, and it
 * falls when ended tasks are removed and history is compacted. So new tasks are accepted again
 * without an operator.
 *
 * There is one exception. etcd refuses a write, and raises the alarm, if file and write together
 * exceed the quota, however much of the file is free. So if less than {@link FILE_RESERVE_BYTES} is
 * left between file and quota, new tasks are refused until etcd's members are defragmented. The
 * alternative is the alarm, which stops running tasks as well.
 */

import { publish } from "../../base/events/events.ts";
import { decodeJson } from "../../base/values/json.ts";
import { COMMIT_BYTES_MAX } from "../../store/limits.ts";
import { del, keyAbsent, keyUnchanged, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreFullError } from "../../store/store-errors.ts";
import { type StoreUsage, usedShare } from "../../store/upkeep.ts";
import { ADMISSION_KEY } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { encodeRecord } from "../../task/records/records.ts";

/** From this share of the quota on, new tasks are refused. */
export const CLOSE_SHARE = 0.8;
/** Below this share, they are accepted again. */
export const OPEN_SHARE = 0.7;
/**
 * The gap to keep between file and quota: three of the largest commits, or the following share of
 * the quota if that is less.
 */
const FILE_RESERVE_BYTES = 3 * COMMIT_BYTES_MAX;
const FILE_RESERVE_SHARE = 0.05;

/** Who has measured the store, and when by its clock. */
export interface Measurer {
  readonly at: number;
  /** The Beat or the worker. */
  readonly leader: string;
}

/** `beat/admission`: why new tasks are refused. */
interface AdmissionRecord extends StoreUsage, Measurer {}

/**
 * Deletes or creates the admission key if `usage` calls for that. Returns how many bytes were in
 * use when the refusals began; `undefined` if new tasks are accepted.
 */
export async function adjustAdmission(
  store: Store,
  usage: StoreUsage | undefined,
  who: Measurer,
): Promise<number | undefined> {
  const closed = await store.get(ADMISSION_KEY);
  if (!closed) {
    if (!usage || hasSpace(usage, CLOSE_SHARE)) return undefined;
    await close(store, { ...usage, ...who });
    return usage.usedBytes;
  }
  if (usage && !hasSpace(usage, OPEN_SHARE)) return usedBytesIn(closed);
  const guards = [keyUnchanged(ADMISSION_KEY, closed.modRevision)];
  const [result] = await store.commit([{ guards, writes: [del(ADMISSION_KEY)] }]);
  if (result?.applied) announce(true, usage);
  return undefined;
}

/** How many bytes were in use when the admission key was created; 0 if it is damaged. */
export function usedBytesIn(admission: Entry): number {
  const { usedBytes } = Object(readOr(admission, decodeJson)) as Partial<AdmissionRecord>;
  return typeof usedBytes === "number" ? usedBytes : 0;
}

async function close(store: Store, record: AdmissionRecord): Promise<void> {
  const guards = [keyAbsent(ADMISSION_KEY)];
  const writes = [put(ADMISSION_KEY, encodeRecord(record))];
  try {
    const [result] = await store.commit([{ guards, writes, witness: ADMISSION_KEY }]);
    if (result?.applied) announce(false, record);
  } catch (error) {
    // A full store refuses new tasks by itself.
    if (!(error instanceof StoreFullError)) throw error;
  }
}

/** Whether less than `shareMax` is used, and the file is not near the quota. */
function hasSpace(usage: StoreUsage, shareMax: number): boolean {
  return usedShare(usage) < shareMax && !isFileNearQuota(usage);
}

/** Whether new tasks are refused until etcd is defragmented. */
export function isFileNearQuota({ fileBytes, quotaBytes }: StoreUsage): boolean {
  return fileBytes >= quotaBytes - Math.min(FILE_RESERVE_BYTES, FILE_RESERVE_SHARE * quotaBytes);
}

function announce(accepting: boolean, usage: StoreUsage | undefined): void {
  const { usedBytes = 0, quotaBytes = 0 } = usage ?? {};
  publish("etask:store:space", { accepting, usedBytes, quotaBytes });
}

/**
 * A loop of the leading Beat that refuses new tasks while the store is nearly full, so that
 * existing tasks can still finish.
 *
 * It polls the store's usage. When {@link CLOSE_SHARE} of the quota is used, it creates the key
 * `beat/admission`. Every enqueue, in any process, applies only while that key is absent. When the
 * usage has fallen below {@link OPEN_SHARE}, it deletes the key, which also works when the store is
 * out of space. The key is the only state, and both writes are conditional. So a new leader
 * continues where the last one stopped, two leaders agree, and a key deleted by hand is created
 * again.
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
 *
 * Without a leader the key does not change, and no ended tasks are removed either. Between its
 * polls, the loop makes room by `early-removal.ts`. No other task is removed early for space.
 */

import { pause } from "../base/async/loop.ts";
import { publish } from "../base/events/events.ts";
import { COMMIT_BYTES_MAX } from "../store/limits.ts";
import { del, keyAbsent, keyUnchanged, put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { StoreFullError } from "../store/store-errors.ts";
import { type StoreUsage, usedShare } from "../store/upkeep.ts";
import { ADMISSION_KEY } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { EarlyRemoval } from "./early-removal.ts";
import type { Leadership } from "./leadership.ts";

const CLOSE_SHARE = 0.8;
const OPEN_SHARE = 0.7;
/**
 * The gap to keep between file and quota: three of the largest commits, or the following share of
 * the quota if that is less.
 */
const FILE_RESERVE_BYTES = 3 * COMMIT_BYTES_MAX;
const FILE_RESERVE_SHARE = 0.1;
const POLL_MS = 5_000;
const POLL_WITHOUT_QUOTA_MS = 60_000;
/** Interval for a store that is half full: load can fill 30 % of a small quota within seconds. */
const POLL_CLOSELY_MS = 1_000;
const CLOSELY_SHARE = 0.5;
const POLL_REMOVING_MS = 10;

/** `beat/admission`: why new tasks are refused. */
interface AdmissionRecord extends StoreUsage {
  /** Since when, by the leader's clock. */
  readonly at: number;
  readonly leader: string;
}

/** Watches until `signal` aborts; returns at once if the store needs no `upkeep`. */
export async function runSpaceWatch(
  beat: Omit<Leadership, "options">,
  signal: AbortSignal,
): Promise<void> {
  const { store, clock, leader } = beat;
  const { upkeep } = store;
  if (!upkeep) return;
  const earlyRemoval = new EarlyRemoval(store, beat);
  while (!signal.aborted) {
    const usage = await upkeep.usage();
    await adjust(store, usage, { at: clock.now(), leader }).catch(ignoreStoreFull);
    const isRemoving = usage && (await earlyRemoval.step(usage, signal));
    await pause(beat, isRemoving ? POLL_REMOVING_MS : pauseFor(usage), signal);
  }
}

/** A full store refuses new tasks by itself, and the early removal must go on. */
function ignoreStoreFull(error: unknown): void {
  if (!(error instanceof StoreFullError)) throw error;
}

function pauseFor(usage: StoreUsage | undefined): number {
  if (!usage) return POLL_WITHOUT_QUOTA_MS;
  return usedShare(usage) > CLOSELY_SHARE ? POLL_CLOSELY_MS : POLL_MS;
}

/** Deletes or creates the admission key if the usage calls for that. */
async function adjust(
  store: Store,
  usage: StoreUsage | undefined,
  who: { readonly at: number; readonly leader: string },
): Promise<void> {
  const closed = await store.get(ADMISSION_KEY);
  if (closed && (!usage || hasSpace(usage, OPEN_SHARE))) {
    const guards = [keyUnchanged(ADMISSION_KEY, closed.modRevision)];
    const [result] = await store.commit([{ guards, writes: [del(ADMISSION_KEY)] }]);
    if (result?.applied) announce(true, usage);
  } else if (!closed && usage && !hasSpace(usage, CLOSE_SHARE)) {
    const value = encodeRecord({ ...usage, ...who } satisfies AdmissionRecord);
    const guards = [keyAbsent(ADMISSION_KEY)];
    const writes = [put(ADMISSION_KEY, value)];
    const [result] = await store.commit([{ guards, writes, witness: ADMISSION_KEY }]);
    if (result?.applied) announce(false, usage);
  }
}

/** Whether less than `shareMax` is used, and the file is not near the quota. */
function hasSpace(usage: StoreUsage, shareMax: number): boolean {
  const { fileBytes, quotaBytes } = usage;
  const reserve = Math.min(FILE_RESERVE_BYTES, FILE_RESERVE_SHARE * quotaBytes);
  return usedShare(usage) < shareMax && fileBytes < quotaBytes - reserve;
}

function announce(accepting: boolean, usage: StoreUsage | undefined): void {
  const { usedBytes = 0, quotaBytes = 0 } = usage ?? {};
  publish("etask:store:space", { accepting, usedBytes, quotaBytes });
}

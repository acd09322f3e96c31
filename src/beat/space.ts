/**
 * Refuses new tasks while the store is nearly full, so that existing ones can still finish.
 *
 * The quota is compared with the size of records and history, not with that of the file. etcd
 * raises its alarm by the size of the file. But the file never shrinks without a defragmentation,
 * and grows only when its free space does not suffice: it can stay at 90 % of the quota for ever,
 * half empty, without a problem. The used size never exceeds the file's, makes the file grow, and
 * falls when tasks are swept and history is compacted. So admission recovers by itself, where the
 * file's size would need an operator.
 *
 * There is one exception. etcd refuses a write, and raises the alarm, if file and write together
 * exceed the quota, however much of the file is free. So if less than {@link FILE_RESERVE_BYTES}, a
 * few of the largest commits, is left between file and quota, new tasks are refused until the
 * members were defragmented. The alternative is the alarm, which stops running tasks as well.
 *
 * *Accepting*, no key: at {@link CLOSE_SHARE} `beat/admission` is created; every enqueue is guarded
 * by its absence, in all processes from that revision on. *Refusing*, the key exists: below {@link
 * OPEN_SHARE} it is deleted. The key is the only state, so a new leader continues where the last
 * one stopped, two leaders agree, and a key deleted by hand is created again. Both writes are
 * guarded. Deleting also works when the store is out of space.
 *
 * Without a leader nothing changes, and nothing is swept either. Nothing that somebody wants to
 * keep is removed early to make space: retention and `keep` say what may go.
 */

import { pause } from "../base/async/loop.ts";
import { publish } from "../base/events/events.ts";
import { COMMIT_BYTES_MAX } from "../store/limits.ts";
import { del, keyAbsent, keyUnchanged, put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { type StoreUsage, usedShare } from "../store/upkeep.ts";
import { ADMISSION_KEY } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import type { Leadership } from "./leadership.ts";

const CLOSE_SHARE = 0.8;
const OPEN_SHARE = 0.7;
/** Upper bound; a smaller quota reserves less. */
const FILE_RESERVE_BYTES = 3 * COMMIT_BYTES_MAX;
const FILE_RESERVE_SHARE = 0.1;
const POLL_MS = 5_000;
const POLL_WITHOUT_QUOTA_MS = 60_000;
/** Interval for a store that is half full: load can fill 30 % of a small quota within seconds. */
const POLL_CLOSELY_MS = 1_000;
const CLOSELY_SHARE = 0.5;

/** `beat/admission`: why new tasks are refused. */
export interface AdmissionRecord {
  readonly usedBytes: number;
  readonly fileBytes: number;
  readonly quotaBytes: number;
  /** Since when, by the leader's clock. */
  readonly at: number;
  readonly leader: string;
}

/** Watches until `signal` aborts; returns immediately if the store has no quota. */
export async function runSpaceWatch(
  beat: Omit<Leadership, "options">,
  signal: AbortSignal,
): Promise<void> {
  const { store, clock, leader } = beat;
  const { upkeep } = store;
  if (!upkeep) return;
  while (!signal.aborted) {
    const usage = await upkeep.usage();
    await adjust(store, usage, { at: clock.now(), leader });
    await pause(beat, pauseFor(usage), signal);
  }
}

function pauseFor(usage: StoreUsage | undefined): number {
  if (!usage) return POLL_WITHOUT_QUOTA_MS;
  return usedShare(usage) > CLOSELY_SHARE ? POLL_CLOSELY_MS : POLL_MS;
}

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

/**
 * A loop of the leading Beat that writes regular heartbeats. A watch of the store that delivers
 * nothing may be idle or broken, and the heartbeats let its owner tell which.
 *
 * One commit every {@link HEARTBEAT_MS} puts the key `~` into each range that is watched for a long
 * time, so that a working watch always delivers something, and checking it needs no read
 * (`coordination/checks/`). compat(live, 0.11): the checks of 0.11.0 rely on these keys, too.
 *
 * These are the only writes of an idle system. They need no guard: with two leaders there are more
 * of them, and a late one does no harm. Readers that do not know them skip them, because no id and
 * no name begins with `~`.
 *
 * If the store's watches cannot lose events, only `task/~` is written, because it has the time.
 *
 * The value contains the leader's time, which shows the skew of clocks, and by which the next
 * leader checks its own (`clock-doubt.ts`). While the store is away, or after the leader's death,
 * there are no heartbeats for a while; nobody draws conclusions from that.
 *
 * The same commit stores the progress of the other duties (`handover.ts`).
 */
import { pause } from "../base/async/loop.ts";
import { put, type Write } from "../store/part.ts";
import { PREFIX } from "../task/keys/families.ts";
import { heartbeatKey } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { type BootTime, bootTime } from "./clock-doubt.ts";
import type { Leadership } from "./leadership.ts";

/** Interval of the heartbeats. */
export const HEARTBEAT_MS = 10_000;
/**
 * The shortest interval. It is used at first if recent leaderships were short, so that this
 * leader's progress gets stored before it may be replaced, too.
 */
const EARLY_MS = 250;

/** The ranges that are watched as a whole. */
export const HEARTBEAT_PREFIXES: readonly string[] = [
  PREFIX.task,
  PREFIX.worker,
  PREFIX.agent,
  PREFIX.queue,
  PREFIX.schedule,
  PREFIX.expire,
  PREFIX.limit,
  PREFIX.over,
  PREFIX.permit,
];

/** `{prefix}~`: the leader and its time. */
export interface HeartbeatRecord extends BootTime {
  readonly at: number;
  readonly leader: string;
}

/** Writes heartbeats until `signal` aborts; throws what the store throws. */
export async function runHeartbeat(
  beat: Omit<Leadership, "options">,
  signal: AbortSignal,
): Promise<void> {
  const { store, clock, leader } = beat;
  const prefixes = store.hasLosslessWatches ? [PREFIX.task] : HEARTBEAT_PREFIXES;
  const handover = await beat.handover?.();
  while (!signal.aborted) {
    const record: HeartbeatRecord = { at: clock.now(), leader, ...bootTime(clock) };
    const value = encodeRecord(record);
    const writes: Write[] = prefixes.map((prefix) => put(heartbeatKey(prefix), value));
    if (handover) writes.push(handover.toWrite());
    const [result] = await store.commit([{ guards: [], writes }]);
    if (result) handover?.written(result.revision);
    // While the leadership may be short, wait half of its length so far. So whenever it ends, at
    // least two thirds of it are recorded.
    const ms = handover?.mayBeShort ? Math.max(EARLY_MS, handover.ownMs / 2) : HEARTBEAT_MS;
    await pause(beat, Math.min(ms, HEARTBEAT_MS), signal);
  }
}

/**
 * Gives watches a sign of life.
 *
 * One commit every {@link HEARTBEAT_MS} puts the key `~` into each range that is watched for a long
 * time, so that a silent watch can be told from a dead one (see `coordination/live-watch.ts`).
 * These are the only writes of an idle system. They need no guard: with two leaders there are more
 * of them, and a late one does no harm. Readers that do not know them skip them, because no id and
 * no name begins with `~`.
 *
 * Lossless watches need no sign of life. Then only `task/~` is written, for its time.
 *
 * The value contains the leader's time, which shows the skew of clocks, and by which the next
 * leader checks its own (`clock-doubt.ts`). While the store is away, or after the leader's death,
 * there are no heartbeats for a while; nobody draws conclusions from that.
 */
import { pause } from "../base/async/loop.ts";
import { put } from "../store/part.ts";
import { PREFIX } from "../task/keys/families.ts";
import { heartbeatKey } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { type BootTime, bootTime } from "./clock-doubt.ts";
import type { Leadership } from "./leadership.ts";

/** Interval of the heartbeats. */
export const HEARTBEAT_MS = 10_000;

/** The watched ranges. Those of single shards have checks of their own. */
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
  while (!signal.aborted) {
    const record: HeartbeatRecord = { at: clock.now(), leader, ...bootTime(clock) };
    const value = encodeRecord(record);
    const writes = prefixes.map((prefix) => put(heartbeatKey(prefix), value));
    await store.commit([{ guards: [], writes }]);
    await pause(beat, HEARTBEAT_MS, signal);
  }
}

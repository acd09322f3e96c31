/**
 * When a worker dies while it runs tasks, the process that requeues them stores a record of the
 * loss under `lost/`. This loop of the leading Beat removes old records once an hour.
 */
import { pause } from "../base/async/loop.ts";
import { listAll } from "../coordination/follower.ts";
import { del } from "../store/part.ts";
import { LOST_RANGE } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeLost } from "../task/records/process-records.ts";
import type { BeatDeps } from "./leadership.ts";

const PAUSE_MS = 3_600_000;
const KEPT_MS = 7 * 86_400_000;
/** The most records to keep. A task that crashes its workers adds one with every crash. */
const KEPT_MAX = 200;

/** Removes records that are a week old or exceed {@link KEPT_MAX}, until `signal` aborts. */
export async function runLostWorkers(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const { entries } = await listAll(beat.store, LOST_RANGE);
    const oldest = beat.clock.now() - KEPT_MS;
    // An unreadable record has no known age, so it is removed only if there are too many.
    const atOf = new Map(entries.map((entry) => [entry, readOr(entry, decodeLost)?.at ?? oldest]));
    const newestFirst = [...atOf].toSorted(([, a], [, b]) => b - a);
    for (const [index, [{ key }, at]] of newestFirst.entries()) {
      if (at >= oldest && index < KEPT_MAX) continue;
      await beat.store.commit([{ guards: [], writes: [del(key)] }]);
    }
    await pause(beat, PAUSE_MS, signal);
  }
}

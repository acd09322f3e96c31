/** Removes the traces of lost workers, see `broker/moves/rescue-worker.ts`. */
import { pause } from "../base/loop.ts";
import { listAll } from "../coordination/follower.ts";
import { del } from "../store/part.ts";
import { LOST_RANGE } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeLost } from "../task/records/decode-members.ts";
import type { Household } from "./leadership.ts";

const PAUSE_MS = 3_600_000;
const KEPT_MS = 7 * 86_400_000;
/** A task that kills its workers leaves a trace each time. */
const KEPT_MAX = 200;

/** Removes them when they are a week old or too many, until `signal` aborts. */
export async function runLostWorkers(beat: Household, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const { entries } = await listAll(beat.store, LOST_RANGE);
    const atOf = new Map(entries.map((entry) => [entry, readOr(entry, decodeLost)?.at ?? 0]));
    const newestFirst = [...atOf].toSorted(([, a], [, b]) => b - a);
    const oldest = beat.clock.now() - KEPT_MS;
    for (const [index, [{ key }, at]] of newestFirst.entries()) {
      if (at >= oldest && index < KEPT_MAX) continue;
      await beat.store.commit([{ guards: [], writes: [del(key)] }]);
    }
    await pause(beat, PAUSE_MS, signal);
  }
}

import { systemClock } from "../../../src/base/time/clock.ts";
import { minuteOf } from "../../../src/base/time/minute.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { scanExpire } from "../../../src/beat/expire-scan.ts";
import { sweepEntries } from "../../../src/broker/sweep-entries.ts";
import type { Store } from "../../../src/store/store.ts";

const YEAR_MS = 365 * 86_400_000;

/**
 * Does now what the Beat does when the retention and the history of all ended tasks are over. Its
 * options would make that take minutes, and a retention of 0 uses a cheaper path than the default.
 */
export async function sweepAndCompact(store: Store): Promise<void> {
  const beat = { store, clock: systemClock, random: systemRandom };
  const { signal } = new AbortController();
  for await (const entries of scanExpire(store, undefined, minuteOf(Date.now() + YEAR_MS), false)) {
    await sweepEntries(store, beat, entries, signal, 1);
  }
  const tasks = { start: "task/", end: "task/~" };
  const { entries, revision } = await store.range(tasks, { limit: 1 });
  if (entries.length > 0) throw new Error(`The sweep has left ${entries[0]?.key}.`);
  await store.upkeep?.compact(revision);
}

/**
 * A loop of the leading Beat that maintains the statistics, once an hour.
 *
 * Each worker stores its statistics minute by minute. This loop sums the minutes of each past hour
 * into one record, and removes old records: minutes after 3 hours, hours and the records of
 * releases after 30 days. It also removes the entries that list retried, paused and expired tasks
 * for `etask doctor` (`problemRange`), once they are an hour old, and old entries of `ran/`.
 *
 * An hour is written once, some minutes after its end, when the last workers have written their
 * minutes. The write applies only if the record does not exist, so two leaders do no harm. Minutes
 * are kept long enough for another leader to sum them if one dies.
 */
import { pause } from "../base/async/loop.ts";
import { deleteOldRuns } from "../broker/moves/unique-runs.ts";
import { COMMIT_PARTS_MAX } from "../store/limits.ts";
import { del, keyAbsent, put } from "../store/part.ts";
import type { KeyRange } from "../store/range.ts";
import { problemRange } from "../task/keys/keyspace.ts";
import {
  HOUR_MS,
  HOURS_KEPT_MS,
  hourStatKey,
  hourStatsBefore,
  MINUTES_KEPT_MS,
  minuteStatRange,
  releaseRange,
  timeOfStatKey,
} from "../task/keys/stat-keys.ts";
import { readMinutes } from "../task/read/read-statistics.ts";
import { encodeRecord } from "../task/records/records.ts";
import type { BeatDeps } from "./leadership.ts";

/** Time after an hour until its last minute was surely written, unless a worker was cut off. */
const LATE_MS = 120_000;

/** Sums up until `signal` aborts; throws what the store throws. */
export async function runStatistician(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const { clock, random } = beat;
  while (!signal.aborted) {
    const now = clock.now();
    const thisHour = Math.floor((now - LATE_MS) / HOUR_MS) * HOUR_MS;
    for (let hour = thisHour - MINUTES_KEPT_MS + HOUR_MS; hour < thisHour; hour += HOUR_MS) {
      await addUp(beat, hour);
    }
    await clear(beat, minuteStatRange(0, now - MINUTES_KEPT_MS), signal, addUpHoursOf);
    await clear(beat, hourStatsBefore(now - HOURS_KEPT_MS), signal);
    await clear(beat, releaseRange(0, now - HOURS_KEPT_MS), signal);
    await clear(beat, problemRange("retry", 0, now - HOUR_MS), signal);
    await clear(beat, problemRange("paused", 0, now - HOUR_MS), signal);
    await clear(beat, problemRange("expired", 0, now - HOUR_MS), signal);
    await deleteOldRuns(beat.store, now, signal);
    const next = thisHour + HOUR_MS + LATE_MS;
    await pause(beat, next - clock.now() + LATE_MS * random.next(), signal);
  }
}

/** Stores the sum of the hour that begins at `hour`, unless it exists or would be empty. */
async function addUp({ store }: BeatDeps, hour: number): Promise<void> {
  const key = hourStatKey(hour);
  if (await store.get(key)) return;
  const { kinds } = await readMinutes(store, hour, hour + HOUR_MS);
  if (kinds.length === 0) return;
  await store.commit([{ guards: [keyAbsent(key)], writes: [put(key, encodeRecord({ kinds }))] }]);
}

/**
 * Sums the hours of these minutes before the minutes are deleted. That preserves the last hours
 * before a long shutdown, which no Beat was there to sum.
 */
async function addUpHoursOf(beat: BeatDeps, keys: readonly string[]): Promise<void> {
  const hours = keys.map((key) => Math.floor(timeOfStatKey(key) / HOUR_MS) * HOUR_MS);
  for (const hour of new Set(hours.filter(Number.isFinite))) await addUp(beat, hour);
}

/** Deletes all keys in `range`, page by page. `before` gets each page before it is deleted. */
async function clear(
  beat: BeatDeps,
  range: KeyRange,
  signal: AbortSignal,
  before?: typeof addUpHoursOf,
): Promise<void> {
  const { store } = beat;
  for (let more = true; more && !signal.aborted;) {
    const page = await store.range(range, { limit: COMMIT_PARTS_MAX });
    if (page.entries.length === 0) return;
    const keys = page.entries.map(({ key }) => key);
    await before?.(beat, keys);
    await store.commit(keys.map((key) => ({ guards: [], writes: [del(key)] })));
    more = page.more;
  }
}

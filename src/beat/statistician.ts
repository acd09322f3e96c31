/**
 * Sums up the workers' statistics by the minute into hours, and removes old ones: minutes after 3
 * hours, hours after 30 days. It also removes old entries of the indexes for diagnosis.
 *
 * An hour is written once, some minutes after its end, when the last workers have written theirs;
 * the guard that it must not exist yet also holds with two leaders. Minutes are kept long enough
 * for another leader to do this if one dies.
 */
import { pause } from "../base/async/loop.ts";
import { COMMIT_PARTS_MAX } from "../store/limits.ts";
import { del, keyAbsent, put } from "../store/part.ts";
import type { KeyRange } from "../store/range.ts";
import { troubleRange } from "../task/keys/keyspace.ts";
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
    await clear(beat, troubleRange("retry", 0, now - HOUR_MS), signal);
    await clear(beat, troubleRange("paused", 0, now - HOUR_MS), signal);
    await clear(beat, troubleRange("expired", 0, now - HOUR_MS), signal);
    const next = thisHour + HOUR_MS + LATE_MS;
    await pause(beat, next - clock.now() + LATE_MS * random.next(), signal);
  }
}

async function addUp({ store }: BeatDeps, hour: number): Promise<void> {
  const key = hourStatKey(hour);
  if (await store.get(key)) return;
  const { kinds } = await readMinutes(store, hour, hour + HOUR_MS);
  if (kinds.length === 0) return;
  await store.commit([{ guards: [keyAbsent(key)], writes: [put(key, encodeRecord({ kinds }))] }]);
}

/** Keeps the last hours before a long shutdown, which no Beat was there to add up. */
async function addUpHoursOf(beat: BeatDeps, keys: readonly string[]): Promise<void> {
  const hours = keys.map((key) => Math.floor(timeOfStatKey(key) / HOUR_MS) * HOUR_MS);
  for (const hour of new Set(hours.filter(Number.isFinite))) await addUp(beat, hour);
}

async function clear(
  beat: BeatDeps,
  range: KeyRange,
  signal: AbortSignal,
  before?: typeof addUpHoursOf,
): Promise<void> {
  const { store } = beat;
  for (let more = true; more && !signal.aborted; ) {
    const page = await store.range(range, { limit: COMMIT_PARTS_MAX });
    if (page.entries.length === 0) return;
    const keys = page.entries.map(({ key }) => key);
    await before?.(beat, keys);
    await store.commit(keys.map((key) => ({ guards: [], writes: [del(key)] })));
    more = page.more;
  }
}

/**
 * A loop of the leading Beat that removes expired keys under `permit/`, every minute or two. There
 * are three sorts:
 *
 * - Permits of rate limits. A task that starts under a `starts` limit stores its start time in a
 *   permit, which counts for the limit's period. An expired permit is harmless, because a later
 *   start reuses it. But if each customer has a limit of its own, there may never be a later start.
 * - Records of budgets, which are rate limits where each start has a cost. A record lists recent
 *   costs in time "slices", and is removed with its last slice.
 * - Zombie markers, which say that a handler still runs although its attempt has ended. A marker is
 *   removed once its worker is done with that attempt.
 *
 * A process whose clock was ahead writes permits with a start time in the future, which would block
 * their limit until then. The Beat's own clock could be the wrong one instead, so the wall clock
 * cannot tell their age. But the start certainly happened before the sweeper first saw the permit.
 * So the age of such a permit is measured from that moment (`Stopwatches`).
 */

import { pause } from "../base/async/loop.ts";
import { isFromAhead } from "../base/time/clock.ts";
import { readLimit, type StoredLimit } from "../broker/limits/limit-settings.ts";
import { zombieOf } from "../broker/moves/zombie-markers.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { listAll } from "../coordination/follower.ts";
import { untilKeys } from "../coordination/until-keys.ts";
import { del, keyUnchanged, type Part, put } from "../store/part.ts";
import type { Entry, WatchBatch, WatchEvent } from "../store/store.ts";
import { ZOMBIE_MARKERS } from "../task/keys/claim-keys.ts";
import { isHeartbeatKey } from "../task/keys/keyspace.ts";
import { budgetSemaphore, PERMITS_RANGE, parsePermitKey } from "../task/keys/limit-keys.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeBudget } from "../task/records/budget-record.ts";
import { decodePermit, numberFor } from "../task/records/limit-record.ts";
import { encodeRecord } from "../task/records/records.ts";
import { handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";
import type { Stopwatches } from "./stopwatches.ts";

const SWEEP_MS = 60_000;
const PERMITS_AT_ONCE = 1_000;
/** Permits are removed this long after their period has ended, because clocks differ. */
const LATE_MS = 60_000;

/** The age of a start. `startId` stays the same between sweeps, and names its stopwatch. */
type MeasureAge = (startId: string, at: number) => number;

/** Sweeps until `signal` aborts; throws what the store throws. */
export async function runPermitSweeper(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const { store, random } = beat;
  const stopwatches = (await handoverOf(beat)).stopwatchesOf("permits");
  while (!signal.aborted) {
    const { entries, revision: after } = await listAll(store, PERMITS_RANGE);
    const permits = new Map(entries.map((entry) => [entry.key, entry]));
    // The list is reused for each sweep, and read again only after some permit has been written.
    const outdated = new AbortController();
    const endList = () => outdated.abort();
    const wait = { after, signal: outdated.signal };
    const watching = untilKeys(store, [PERMITS_RANGE], wait, firstPut).then(endList, endList);
    try {
      do {
        await sweepPermits(beat, permits, stopwatches, signal);
        await pause(beat, SWEEP_MS * (1 + random.next()), signal);
      } while (!signal.aborted && !outdated.signal.aborted);
    } finally {
      endList();
      await watching;
    }
  }
}

/** The first write in a batch of changes, ignoring the Beat's own heartbeat key. */
function firstPut({ events }: WatchBatch): WatchEvent | undefined {
  return events.find(({ type, key }) => type === "put" && !isHeartbeatKey(key));
}

/**
 * The period of a limit for one of its keys, or 0 if it has none. Infinite if the settings exist
 * but are unreadable, because the period could then have any length.
 */
function periodMs({ settings, revision }: StoredLimit, key: string): number {
  if (!settings) return revision > 0 ? Number.POSITIVE_INFINITY : 0;
  return numberFor(settings, key).perMs ?? 0;
}

/** The part that drops a budget's expired slices, or its empty record; none if nothing expired. */
function sweepBudget(entry: Entry, perMs: number, measureAgeMs: MeasureAge): Part[] {
  const { key, modRevision } = entry;
  const record = readOr(entry, decodeBudget);
  if (!record) return [];
  const countsMs = Math.max(record.perMs, perMs) + LATE_MS;
  // A slice is `[time of its first start, time of its last start, summed cost]`.
  const slices = record.slices.filter(([, end]) => measureAgeMs(`${key}@${end}`, end) < countsMs);
  if (slices.length > 0 && slices.length === record.slices.length) return [];
  const rest = encodeRecord({ perMs: record.perMs, slices, next: record.next });
  const write = slices.length === 0 ? del(key) : put(key, rest);
  return [{ guards: [keyUnchanged(key, modRevision)], writes: [write] }];
}

/** Removes the expired keys from the store and from `permits`. */
async function sweepPermits(
  { store, clock }: BeatDeps,
  permits: Map<string, Entry>,
  stopwatches: Stopwatches,
  signal: AbortSignal,
): Promise<void> {
  const limits = new Map<string, StoredLimit>();
  /** The current period of a semaphore (`{limit}/{key}`). It may differ from that in a permit. */
  const periodOf = async (semaphore: string) => {
    const name = semaphore.slice(0, semaphore.indexOf("/"));
    const limit = limits.get(name) ?? (await readLimit(store, name));
    limits.set(name, limit);
    return periodMs(limit, semaphore.slice(name.length + 1));
  };
  const futureStartIds = new Set<string>();
  const measureAgeMs: MeasureAge = (startId, at) => {
    if (!isFromAhead(at, clock.now())) return clock.now() - at;
    futureStartIds.add(startId);
    return stopwatches.measureMs(startId);
  };
  const isExpiredPermit = async (entry: Entry, semaphore: string) => {
    const { at, perMs = 0 } = readOr(entry, decodePermit) ?? {};
    // Only the permits of rate limits have a start time.
    if (at === undefined) return false;
    const countsMs = Math.max(perMs, await periodOf(semaphore)) + LATE_MS;
    return measureAgeMs(String(entry.modRevision), at) >= countsMs;
  };
  for (const remaining = [...permits.values()]; remaining.length > 0;) {
    const parts: Part[] = [];
    for (const entry of remaining.splice(0, PERMITS_AT_ONCE)) {
      const { key, modRevision } = entry;
      const budget = budgetSemaphore(key);
      if (budget) parts.push(...sweepBudget(entry, await periodOf(budget), measureAgeMs));
      if (key.startsWith(ZOMBIE_MARKERS) && !(await zombieOf(store, entry))) {
        parts.push({ guards: [], writes: [del(key)] });
      }
      const { semaphore } = parsePermitKey(key) ?? {};
      if (semaphore && (await isExpiredPermit(entry, semaphore))) {
        parts.push({ guards: [keyUnchanged(key, modRevision)], writes: [del(key)] });
      }
    }
    await commitEach(store, parts);
    for (const { key } of parts.flatMap(({ writes }) => writes)) permits.delete(key);
    if (signal.aborted) return;
  }
  stopwatches.keepOnly((startId) => futureStartIds.has(startId));
}

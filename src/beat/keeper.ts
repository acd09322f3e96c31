/**
 * A loop of the leading Beat that enforces the queue setting `keep`, a limit on the number or total
 * size of a queue's ended tasks. A queue above its limit loses the tasks that would expire first,
 * until it is within the limit.
 *
 * While no queue has such a limit, the loop only watches the queues' settings. Otherwise it reads
 * and watches the index `expire/`, whose entries name the queue and approximate size of each ended
 * task. A `KeepLedger` sums them up, and once a second a `Trimmer` removes any excess. Entries of
 * past minutes are not counted, because another loop, the sweeper, removes expired tasks.
 *
 * The watch begins at a fixed revision, before the entries are read. Entries up to that revision
 * are counted by the read, and later ones by the watch. So none is missed or counted twice, however
 * long the read takes. If a limit changes or the watch loses its history, counting starts again.
 *
 * Deletions are conditional, so with two leaders each entry is still deleted once. The other
 * leader's deletions make the sums too high, which is noticed before anything more is removed. When
 * the store is unavailable, the loop is restarted. When the process dies, the next leader counts
 * again; until then a queue may exceed its limit, and nothing else is wrong.
 */

import { aborted } from "../base/async/aborted.ts";
import { pause } from "../base/async/loop.ts";
import { INSTANT_MS_MAX } from "../base/time/date.ts";
import { minuteOf } from "../base/time/minute.ts";
import { type FollowerSink, follow } from "../coordination/follower.ts";
import { watchChanges } from "../coordination/heartbeats.ts";
import { prefixRange } from "../store/range.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import { PREFIX } from "../task/keys/families.ts";
import { nameOfKey, QUEUES_RANGE } from "../task/keys/keyspace.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeQueue } from "../task/records/queue-record.ts";
import { scanExpire } from "./expire-scan.ts";
import { type Keep, KeepLedger } from "./keep-ledger.ts";
import type { BeatDeps } from "./leadership.ts";
import { Trimmer } from "./trimmer.ts";

const TRIM_MS = 1_000;
/** Pause after a recount, which reads whole minutes. */
const RECOUNT_MS = 10_000;

/** Keeps queues within their limits until `signal` aborts; throws what the store throws. */
export async function runKeeper(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const limits = new QueueLimits();
  await runTogether(signal, [
    (ends) => follow(beat.store, QUEUES_RANGE, limits, ends),
    async (ends) => {
      while (!ends.aborted) {
        const until = AbortSignal.any([ends, limits.unchanged]);
        if (limits.byQueue.size === 0) await aborted(until);
        else await keepWithin(beat, limits.byQueue, until);
      }
    },
  ]);
}

/** The current `keep` limits by queue. */
class QueueLimits implements FollowerSink {
  byQueue: ReadonlyMap<string, Keep> = new Map();
  #replaced = new AbortController();

  /** Aborts when `byQueue` is replaced. */
  get unchanged(): AbortSignal {
    return this.#replaced.signal;
  }

  reset(entries: readonly Entry[]): void {
    this.#set(new Map(entries.flatMap(limitOf)));
  }

  apply({ events }: { readonly events: readonly WatchEvent[] }): void {
    const byQueue = new Map(this.byQueue);
    for (const event of events) {
      byQueue.delete(nameOfKey(event.key));
      for (const [queue, keep] of event.type === "put" ? limitOf(event.entry) : []) {
        byQueue.set(queue, keep);
      }
    }
    this.#set(byQueue);
  }

  #set(byQueue: ReadonlyMap<string, Keep>): void {
    if (comparableText(byQueue) === comparableText(this.byQueue)) return;
    this.byQueue = byQueue;
    this.#replaced.abort();
    this.#replaced = new AbortController();
  }
}

/** The queue's name and limit as a list of one pair, or an empty list if it has no limit. */
function limitOf(entry: Entry): [string, Keep][] {
  const keep = readOr(entry, decodeQueue)?.keep;
  return keep ? [[nameOfKey(entry.key), keep]] : [];
}

function comparableText(limits: ReadonlyMap<string, Keep>): string {
  const lines = [...limits].map(([queue, { count, bytes }]) => `${queue} ${count} ${bytes}`);
  return lines.sort().join("\n");
}

/** Counts the ended tasks, and then keeps trimming the queues, for one fixed set of limits. */
async function keepWithin(beat: BeatDeps, limits: ReadonlyMap<string, Keep>, signal: AbortSignal) {
  const { store, clock } = beat;
  const ledger = new KeepLedger(limits);
  const revision = await currentRevision(store);
  await runTogether(signal, [
    (ends) => watchEntries(store, ledger, revision, ends),
    async (ends) => {
      // Counts the entries that existed at `revision`.
      for await (const entries of scanExpire(store, minuteOf(clock.now()), INSTANT_MS_MAX)) {
        if (ends.aborted) return;
        for (const entry of entries) if (entry.modRevision <= revision) ledger.added(entry);
      }
      const trimmer = new Trimmer(store, beat, ledger);
      while (!ends.aborted) {
        ledger.passed(minuteOf(clock.now()));
        let recounted = false;
        for (const queue of limits.keys()) {
          recounted = (await trimmer.trim(queue, ends)) || recounted;
        }
        await pause(beat, recounted ? RECOUNT_MS : TRIM_MS, ends);
      }
    },
  ]);
}

async function watchEntries(
  store: Store,
  ledger: KeepLedger,
  after: Revision,
  signal: AbortSignal,
): Promise<void> {
  const range = prefixRange(PREFIX.expire);
  const options = { after, signal, check: { isHuge: true } };
  for await (const { events } of watchChanges(store, range, options)) {
    for (const event of events) {
      if (event.type === "put") ledger.added(event.entry);
      else ledger.removed(event.key, event.modRevision);
    }
  }
}

/** Runs all bodies until `signal` aborts. If one throws, stops the others and rethrows. */
async function runTogether(
  signal: AbortSignal,
  bodies: readonly ((ends: AbortSignal) => Promise<void>)[],
): Promise<void> {
  const failed = new AbortController();
  const ends = AbortSignal.any([signal, failed.signal]);
  const running = bodies.map(async (body) => {
    try {
      await body(ends);
    } catch (error) {
      failed.abort();
      throw error;
    }
  });
  const settled = await Promise.allSettled(running);
  const rejected = settled.find(({ status }) => status === "rejected");
  if (rejected?.status === "rejected" && !signal.aborted) throw rejected.reason;
}

/**
 * A live view of all workers, from the keys under `worker/`.
 *
 * It determines which shards a worker prefers: workers that take from a queue and know the same
 * kinds of tasks divide its shards evenly (see `shares.ts`). Workers with other kinds divide all
 * shards again among themselves, so that every kind is preferred by workers that know it. A
 * preference is not ownership: while the views of two workers differ, both or neither may prefer a
 * shard, which costs no more than a lost race or a later steal.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { remember } from "../../base/collections/remember.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { type FollowerSink, follow } from "../../coordination/follower.ts";
import type { Entry, Store, WatchBatch } from "../../store/store.ts";
import { nameOfKey, WORKERS_RANGE } from "../../task/keys/keyspace.ts";
import { takesFrom } from "../../task/keys/names.ts";
import { firstShardLike } from "../../task/keys/ready-keys.ts";
import { isOlderWorker, recordOlderWorker } from "../../task/processes/older-workers.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeWorker } from "../../task/records/decode-members.ts";
import { knowledgeIn, mayTakeFrom, mayTouch } from "../../task/records/may-touch.ts";
import type { Knowledge, OutcomeCounts, WorkerRecord } from "../../task/records/member-records.ts";
import { type Share, sharesOf, weigh } from "../take/shares.ts";

/** Callbacks of a {@link Roster}. */
export interface RosterEvents {
  /** Called after every change that may affect a preference, and after the first read. */
  changed(): void;
  /** Called when a known worker is gone, with its last record. */
  vanished(worker: string, known: WorkerRecord): void;
  /** Called when a list of all workers lacks this one, as after a restore from an older backup. */
  unlisted?(): void;
  /** Called when another worker has left a retry to the others. */
  retryLeft?(): void;
  /** Called when a worker reports its recent outcomes. */
  outcomesReported?(): void;
}

/** The workers as last seen, and the preferences of this one. */
export class Roster implements FollowerSink {
  readonly #self: string;
  readonly #events: RosterEvents;
  readonly #workers = new Map<string, Rostered>();
  /** This worker's shares by group of shards, cached until a worker changes. */
  readonly #shares = new Map<string, ReadonlyMap<number, Share>>();
  #known = false;
  /** The id of a worker older than 0.5.0. */
  #older: string | undefined;
  readonly #olderSeen = new Wakeup();

  constructor(self: string, events: RosterEvents) {
    this.#self = self;
    this.#events = events;
  }

  /** Keeps the view up to date until `signal` aborts. */
  follow(store: Store, signal: AbortSignal, clock?: Clock): Promise<void> {
    return follow(store, WORKERS_RANGE, this, signal, clock);
  }

  /** Whether the workers have been read at least once. */
  get known(): boolean {
    return this.#known;
  }

  /** The recent outcomes that the other workers report. */
  get outcomes(): OutcomeCounts[] {
    const others = [...this.#workers].filter(([worker]) => worker !== this.#self);
    return others.flatMap(([, { record }]) => record.outcomes ?? []);
  }

  /** Whether the worker is alive, as far as known. */
  has(worker: string): boolean {
    return this.#workers.has(worker);
  }

  /** Whether a worker older than 0.5.0 may be live. */
  get hasOlder(): boolean {
    return this.#older !== undefined || !this.#known;
  }

  /** Records older workers for the callers of new runs, until `signal` aborts. */
  async recordOlder(store: Store, runtime: Runtime, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#older === undefined) await this.#olderSeen.wait(signal);
      else await recordOlderWorker(store, runtime, this.#older, signal);
    }
  }

  /** Whether a live worker takes from the queue. */
  isServed(queue: string): boolean {
    return [...this.#workers.values()].some(({ record }) => takesFrom(record.queues, queue));
  }

  /** Whether another live worker could run the task, if it had room. */
  hasPeerFor({ record: task, position }: ReadyEntry): boolean {
    return [...this.#workers].some(([worker, { record }]) => {
      const serves = takesFrom(record.queues, position.queue) && record.kinds.includes(task.name);
      return worker !== this.#self && serves && mayTouch(record, task, task);
    });
  }

  /** The share of a shard that this worker takes first; `undefined`: none. */
  shareOf(queue: string, shard: number): Share | undefined {
    // Shards that only some workers may take from are divided in the same way, among those workers.
    const first = firstShardLike(shard);
    const group = `${queue}/${first}`;
    let shares = this.#shares.get(group);
    if (!shares) {
      const alike = this.#alike(queue, (worker) => mayTakeFrom(worker, shard));
      shares = sharesOf(this.#self, alike, queue);
      remember(this.#shares, group, shares, SHARES_MAX);
    }
    return shares.get(shard - first);
  }

  /** The share of a queue's tasks with limits that this worker takes first. */
  partOf(queue: string): Share {
    const alike = this.#alike(queue, takesLimited);
    return { part: alike.sort().indexOf(this.#self), count: alike.length };
  }

  /** Whether this worker is the first to take from a line of tasks with limits. */
  prefersLine(queue: string, line: string): boolean {
    const own = weigh(this.#self, line);
    return this.#alike(queue, takesLimited).every((worker) => {
      const weight = weigh(worker, line);
      return weight < own || (weight === own && worker <= this.#self);
    });
  }

  /** Whether this worker is the first to rescue the tasks of `vanished`. */
  prefersRescue(vanished: string): boolean {
    const own = weigh(this.#self, vanished);
    for (const [worker, { record }] of this.#workers) {
      if (worker === this.#self || record.concurrency === 0) continue;
      const weight = weigh(worker, vanished);
      if (weight > own || (weight === own && worker > this.#self)) return false;
    }
    return true;
  }

  reset(entries: readonly Entry[]): void {
    const before = [...this.#workers];
    this.#workers.clear();
    for (const entry of entries) this.#add(entry);
    this.#known = true;
    if (!this.#workers.has(this.#self)) this.#events.unlisted?.();
    for (const [worker, { record }] of before) {
      if (!this.#workers.has(worker)) this.#events.vanished(worker, record);
    }
    this.#changed();
  }

  apply({ events }: WatchBatch): void {
    let changed = false;
    for (const event of events) {
      const worker = nameOfKey(event.key);
      const before = this.#workers.get(worker);
      if (event.type === "put") {
        const now = this.#add(event.entry);
        changed ||= now?.text !== before?.text;
        const hasLeftRetry = now?.record.handoffs !== before?.record.handoffs;
        if (hasLeftRetry && worker !== this.#self) this.#events.retryLeft?.();
      } else if (before) {
        this.#workers.delete(worker);
        changed = true;
        this.#events.vanished(worker, before.record);
      }
    }
    if (changed) this.#changed();
  }

  #add(entry: Entry): Rostered | undefined {
    const record = readOr(entry, decodeWorker);
    if (!record) return undefined;
    if (record.outcomes) this.#events.outcomesReported?.();
    const kindsText = [...record.kinds].sort().join(" ");
    const { queues, concurrency } = record;
    const text = [queues.join(" "), kindsText, concurrency > 0, knowledgeIn(record)].join("/");
    const rostered = { record, kindsText, text };
    this.#workers.set(nameOfKey(entry.key), rostered);
    return rostered;
  }

  /** This worker, and the others of the queue that know the same kinds and pass `knowsEnough`. */
  #alike(queue: string, knowsEnough: (worker: Knowledge) => boolean): string[] {
    const kinds = this.#workers.get(this.#self)?.kindsText;
    const alike = [this.#self];
    for (const [worker, { record, kindsText }] of this.#workers) {
      if (worker === this.#self || !takesFrom(record.queues, queue)) continue;
      if (!knowsEnough(record)) continue;
      if (kinds === undefined || kindsText === kinds) alike.push(worker);
    }
    return alike;
  }

  #changed(): void {
    this.#shares.clear();
    this.#older = [...this.#workers].find(([, { record }]) => isOlderWorker(record))?.[0];
    if (this.#older !== undefined) this.#olderSeen.wake();
    this.#events.changed();
  }
}

/** A worker of all queues meets any number of them. */
const SHARES_MAX = 10_000;
const LIMITED = { limits: [] };
const takesLimited = (worker: Knowledge): boolean => mayTouch(worker, LIMITED);

interface Rostered {
  readonly record: WorkerRecord;
  /** Equal for workers that know the same kinds. */
  readonly kindsText: string;
  /** Changes whenever a preference may; other fields of the record do not affect it. */
  readonly text: string;
}

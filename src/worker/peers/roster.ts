/** A live view of all workers, from the keys under `worker/`. */

import { type FollowerSink, follow } from "../../coordination/follower.ts";
import type { Entry, Store, WatchBatch } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { nameOfKey, WORKERS_RANGE } from "../../task/keys/keyspace.ts";
import { takesFrom } from "../../task/keys/names.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeWorker } from "../../task/records/decode-members.ts";
import type { OutcomeCounts, WorkerRecord } from "../../task/records/member-records.ts";
import type { Peer } from "../take/arbiter/candidates.ts";
import { weigh } from "../take/arbiter/shares.ts";

/** Callbacks of a {@link Roster}. */
export interface RosterEvents {
  /** Called after every change that may affect who takes a task, and after the first read. */
  changed(): void;
  /** Called when a known worker is gone, with its last record. */
  vanished(worker: string, known: WorkerRecord): void;
  /** Called after each read of all workers. Others may have come and gone unseen before it. */
  listed?(): void;
  /** Called when another worker has left a retry to the others. */
  retryLeft?(worker: string): void;
  /** Called when a worker reports its recent outcomes. */
  outcomesReported?(): void;
}

/** The workers as last seen. */
export class Roster implements FollowerSink {
  readonly #self: string;
  readonly #events: RosterEvents;
  readonly #workers = new Map<string, Rostered>();
  #known = false;

  constructor(self: string, events: RosterEvents) {
    this.#self = self;
    this.#events = events;
  }

  /** Keeps the view up to date until `signal` aborts. */
  follow(store: Store, signal: AbortSignal): Promise<void> {
    return follow(store, WORKERS_RANGE, this, signal);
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

  /** Whether a live worker takes from the queue. */
  isServed(queue: string): boolean {
    return [...this.#workers.values()].some(({ record }) => takesFrom(record.queues, queue));
  }

  /** Whether a live worker that could run this task has another release than this worker. */
  hasOtherRelease({ ready, position }: Attempt): boolean {
    const own = this.#workers.get(this.#self)?.record;
    if (!own) return false;
    return [...this.#workers.values()].some(
      ({ record: { release, kinds, queues } }) =>
        release !== own.release && kinds.includes(ready.name) && takesFrom(queues, position.queue),
    );
  }

  /** The workers by id. The map follows their changes. */
  get workers(): ReadonlyMap<string, Peer> {
    return this.#workers;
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
    for (const [worker, { record }] of before) {
      if (!this.#workers.has(worker)) this.#events.vanished(worker, record);
    }
    // A worker announces its retries only every few seconds, and may just have done so.
    for (const [worker, { record }] of this.#workers) {
      if (record.handoffs && worker !== this.#self) this.#events.retryLeft?.(worker);
    }
    this.#events.listed?.();
    this.#events.changed();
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
        if (hasLeftRetry && worker !== this.#self) this.#events.retryLeft?.(worker);
      } else if (before) {
        this.#workers.delete(worker);
        changed = true;
        this.#events.vanished(worker, before.record);
      }
    }
    if (changed) this.#events.changed();
  }

  #add(entry: Entry): Rostered | undefined {
    const record = readOr(entry, decodeWorker);
    if (!record) return undefined;
    if (record.outcomes) this.#events.outcomesReported?.();
    const kindsText = [...record.kinds].sort().join(" ");
    const { queues, concurrency } = record;
    const text = [queues.join(" "), kindsText, concurrency > 0].join("/");
    const rostered = { record, kindsText, text };
    this.#workers.set(nameOfKey(entry.key), rostered);
    return rostered;
  }
}

interface Rostered extends Peer {
  /** Changes whenever the candidates of a task may; other fields of the record do not affect it. */
  readonly text: string;
}

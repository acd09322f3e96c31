/**
 * A live view of which workers are full, from the keys under `full/`.
 *
 * A worker without peers follows nothing. If all its peers serve the same queues, it follows only
 * their busy flags, and hears nothing of other workers.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { Wakeup } from "../../../base/async/wakeup.ts";
import { type FollowerSink, follow } from "../../../coordination/follower.ts";
import type { Entry, KeyRange, Revision, Store, WatchBatch } from "../../../store/store.ts";
import { workerOfFullKey } from "../../../task/keys/full-keys.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { decodeFull } from "../../../task/records/decode-members.ts";
import type { FullRecord } from "../../../task/records/member-records.ts";

/**
 * A busy flag shares its revision with a take, whose events come through another watch. They must
 * arrive first, or the next candidate would try for the task that was just taken.
 */
const DELAY_MS = 5;

/** A worker's busy flag, and the revision at which it was written. */
export interface BusyFlag extends FullRecord {
  readonly revision: Revision;
}

const NEVER_FULL: BusyFlag = { queues: [], revision: 0 };

/** The busy flags of a worker and its peers. */
export class BusyFlags implements FollowerSink {
  readonly #runtime: Runtime;
  readonly #changed: () => void;
  readonly #flags = new Map<string, BusyFlag>();
  readonly #needed = new Wakeup();
  #range: KeyRange | undefined;
  #rangeReplaced = new AbortController();

  constructor(runtime: Runtime, changed: () => void) {
    this.#runtime = runtime;
    this.#changed = changed;
  }

  /** Whether there are peers, which read this worker's busy flag. */
  get isShared(): boolean {
    return this.#range !== undefined;
  }

  of(worker: string): BusyFlag {
    return this.#flags.get(worker) ?? NEVER_FULL;
  }

  /** Notes a busy flag, unless a later one is known. */
  note(worker: string, flag: BusyFlag): void {
    if (flag.revision > this.of(worker).revision) this.#flags.set(worker, flag);
  }

  /** Sets the range to follow; `undefined`: none. */
  cover(range: KeyRange | undefined): void {
    if (range?.start === this.#range?.start) return;
    this.#range = range;
    this.#rangeReplaced.abort();
    this.#rangeReplaced = new AbortController();
    this.#needed.wake();
  }

  /** Keeps the view up to date until `signal` aborts; throws what the store throws. */
  async follow(store: Store, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const range = this.#range;
      if (range)
        await follow(store, range, this, AbortSignal.any([signal, this.#rangeReplaced.signal]));
      else await this.#needed.wait(signal);
    }
  }

  reset(entries: readonly Entry[]): void {
    this.#flags.clear();
    for (const entry of entries) this.#add(entry);
    this.#changed();
  }

  apply({ events }: WatchBatch): void {
    if (events.length > 0) this.#runtime.clock.after(DELAY_MS, () => this.#applyNow(events));
  }

  #applyNow(events: WatchBatch["events"]): void {
    for (const event of events) {
      if (event.type === "put") this.#add(event.entry);
      else this.#flags.delete(workerOfFullKey(event.key));
    }
    this.#changed();
  }

  #add(entry: Entry): void {
    const record = readOr(entry, decodeFull);
    if (record) this.note(workerOfFullKey(entry.key), { ...record, revision: entry.modRevision });
  }
}

/**
 * A worker's live view of which workers are full. Each worker stores a *busy flag* under `full/`,
 * which lists the queues for which it has no free slot. The others use the flags to decide who
 * takes a task.
 *
 * The view lists and watches only as much as needed. A worker that shares no queue with another
 * one watches nothing. `Candidates.busyFlagsRange` chooses the range.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import { Wakeup } from "../../../base/async/wakeup.ts";
import { type FollowerSink, follow } from "../../../coordination/follower.ts";
import type { Entry, KeyRange, Revision, Store, WatchBatch } from "../../../store/store.ts";
import { workerOfBusyFlag } from "../../../task/keys/full-keys.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import type { FullRecord } from "../../../task/records/process-records.ts";
import { decodeFull } from "../../../task/records/process-records.ts";

/**
 * Changes of flags are applied with this delay. A worker writes its flag in the same commit that
 * takes a task, but the two events come through different watches. If the flag came first, this
 * worker would see a full owner and a waiting task, and try for a task that was just taken.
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
  readonly #onChange: () => void;
  readonly #flags = new Map<string, BusyFlag>();
  readonly #rangeChanged = new Wakeup();
  #range: KeyRange | undefined;
  #rangeReplaced = new AbortController();

  constructor(runtime: Runtime, onChange: () => void) {
    this.#runtime = runtime;
    this.#onChange = onChange;
  }

  /** Whether there are peers, which read this worker's busy flag. */
  get isShared(): boolean {
    return this.#range !== undefined;
  }

  /** The flag of a worker; an empty one if it has written none. */
  of(worker: string): BusyFlag {
    return this.#flags.get(worker) ?? NEVER_FULL;
  }

  /** Notes a busy flag, unless a later one is known. */
  note(worker: string, flag: BusyFlag): void {
    if (flag.revision > this.of(worker).revision) this.#flags.set(worker, flag);
  }

  /** Sets the range of flags to watch, and restarts the watch if it differs; `undefined`: none. */
  watchRange(range: KeyRange | undefined): void {
    if (range?.start === this.#range?.start) return;
    this.#range = range;
    this.#rangeReplaced.abort();
    this.#rangeReplaced = new AbortController();
    this.#rangeChanged.wake();
  }

  /** Keeps the view up to date until `signal` aborts; throws what the store throws. */
  async follow(store: Store, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const range = this.#range;
      if (range)
        await follow(store, range, this, AbortSignal.any([signal, this.#rangeReplaced.signal]));
      else await this.#rangeChanged.wait(signal);
    }
  }

  reset(entries: readonly Entry[]): void {
    this.#flags.clear();
    for (const entry of entries) this.#add(entry);
    this.#onChange();
  }

  apply({ events }: WatchBatch): void {
    if (events.length > 0) this.#runtime.clock.after(DELAY_MS, () => this.#applyNow(events));
  }

  #applyNow(events: WatchBatch["events"]): void {
    for (const event of events) {
      if (event.type === "put") this.#add(event.entry);
      else this.#flags.delete(workerOfBusyFlag(event.key));
    }
    this.#onChange();
  }

  #add(entry: Entry): void {
    const record = readOr(entry, decodeFull);
    if (record) this.note(workerOfBusyFlag(entry.key), { ...record, revision: entry.modRevision });
  }
}

/**
 * A worker's live copy of the settings of its queues, such as pauses and concurrency. It lists the
 * keys under `queue/` and then watches them. Before the first listing, the worker takes nothing.
 * While the store is unreachable, the copy stays as it is.
 *
 * The copy may be outdated, and that is safe. Each take applies only if its queue's settings still
 * have the revision in this copy. So a pause holds from its revision on, even if a worker has not
 * seen it yet. A refused take returns the current settings, which are passed to {@link
 * QueueSettings.note}, so a lost watch event does not stop a queue.
 *
 * The same range has the paused task types. `broker/types.ts` explains how they reach each take.
 */

import { isDeepStrictEqual } from "node:util";
import { publish } from "../../base/events/events.ts";
import { type FollowerSink, follow } from "../../coordination/follower.ts";
import type { Entry, Revision, Store, WatchBatch } from "../../store/store.ts";
import { nameOfKey, PAUSED_TYPES_KEY, QUEUES_RANGE } from "../../task/keys/keyspace.ts";
import { ALL_QUEUES, takesFrom } from "../../task/keys/names.ts";
import { pausedTypesIn } from "../../task/read/paused-types.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeQueue, type QueueRecord } from "../../task/records/queue-record.ts";

/** The settings of one queue, and the revision that wrote them; 0 without a record. */
export interface QueueSetting {
  readonly record: QueueRecord;
  readonly revision: Revision;
}

/** The settings of each queue, as far as this worker knows them. */
export interface QueueSettingsView {
  of(queue: string): QueueSetting;
  /** Whether this task type is paused. */
  isPaused(name: string): boolean;
}

/** Called with the types that were paused or resumed, or whose tasks a queue now orders anew. */
type PausesChanged = (names: readonly string[]) => void;

const NOTHING_SET: QueueSetting = { record: {}, revision: 0 };

/** The settings of a worker's queues, kept up to date. */
export class QueueSettings implements FollowerSink, QueueSettingsView {
  readonly #queues: readonly string[];
  readonly #changed: () => void;
  readonly #settings = new Map<string, QueueSetting>();
  /** The revision up to which the view is complete. */
  #seen: Revision | undefined;
  readonly #pausesChanged: PausesChanged;
  #types = pausedTypesIn(undefined);
  /** `#types` is at least as new as this revision, even if the watch has lost an event. */
  #typesKnownAt: Revision = 0;

  /** `changed` is called whenever the settings of one of `queues` may have changed. */
  constructor(
    queues: readonly string[],
    changed: () => void,
    pausesChanged: PausesChanged = () => {},
  ) {
    this.#queues = queues;
    this.#changed = changed;
    this.#pausesChanged = pausesChanged;
  }

  /** Whether the settings were read at least once. */
  get known(): boolean {
    return this.#seen !== undefined;
  }

  of(queue: string): QueueSetting {
    return this.#settings.get(queue) ?? NOTHING_SET;
  }

  isPaused(name: string): boolean {
    return this.hasPausedTypes && this.#types.pauses.has(name);
  }

  get hasPausedTypes(): boolean {
    return this.#types.pauses.size > 0;
  }

  /** Whether the queue's settings tell of a pause that this copy lacks. No task may start then. */
  awaitsPause(queue: string): boolean {
    return (this.of(queue).record.typesAt ?? 0) > this.#typesKnownAt;
  }

  /** The revision of the paused types, if takes need it as a guard: with `queues: "*"`. */
  get typesRevision(): Revision | undefined {
    return this.#queues[0] === ALL_QUEUES ? this.#types.revision : undefined;
  }

  follow(store: Store, signal: AbortSignal): Promise<void> {
    return follow(store, QUEUES_RANGE, this, signal);
  }

  /** Applies the settings that a refused take has read at `revision`, unless the copy is newer. */
  note(queue: string, entry: Entry | undefined, revision: Revision): void {
    if (this.#seen === undefined || revision < this.#seen) return;
    if (this.#set(queue, entry)) this.#changed();
  }

  /** Like {@link note}, for the paused types. Their record is never deleted. */
  noteTypes(entry: Entry | undefined): void {
    if (!entry || entry.modRevision <= this.#typesKnownAt) return;
    this.#setTypes(entry, entry.modRevision);
    this.#changed();
  }

  reset(entries: readonly Entry[], revision: Revision): void {
    this.#seen = revision;
    const found = new Map(entries.map((entry) => [nameOfKey(entry.key), entry]));
    this.#setTypes(found.get(ALL_QUEUES), revision);
    found.delete(ALL_QUEUES);
    for (const queue of [...this.#settings.keys(), ...found.keys()])
      this.#set(queue, found.get(queue));
    this.#changed();
  }

  apply({ events, revision }: WatchBatch): void {
    this.#seen = revision;
    let changed = false;
    for (const event of events) {
      const entry = event.type === "put" ? event.entry : undefined;
      if (event.key === PAUSED_TYPES_KEY) {
        this.#setTypes(entry, event.modRevision);
        changed = true;
        continue;
      }
      // The view may be newer already, after a refused take.
      if (event.modRevision < this.of(nameOfKey(event.key)).revision) continue;
      changed = this.#set(nameOfKey(event.key), entry) || changed;
    }
    if (changed) this.#changed();
  }

  /** Stores the paused types as of `revision`, unless the copy is newer. */
  #setTypes(entry: Entry | undefined, revision: Revision): void {
    if (revision < this.#typesKnownAt) return;
    const before = new Set(this.#types.pauses.keys());
    this.#types = pausedTypesIn(entry);
    this.#typesKnownAt = revision;
    const names = before.symmetricDifference(this.#types.pauses);
    if (names.size > 0) this.#pausesChanged([...names]);
  }

  /** Stores or removes the settings of one of the worker's queues. Returns whether they changed. */
  #set(queue: string, entry: Entry | undefined): boolean {
    const before = this.of(queue);
    if (!takesFrom(this.#queues, queue) || before.revision === (entry?.modRevision ?? 0))
      return false;
    if (entry === undefined) this.#settings.delete(queue);
    else {
      const record = readOr(entry, decodeQueue) ?? {};
      this.#settings.set(queue, { record, revision: entry.modRevision });
    }
    const { record } = this.of(queue);
    if (record.order !== before.record.order) this.#pausesChanged([...this.#types.pauses.keys()]);
    const isOnlyMarked =
      record.typesAt !== before.record.typesAt &&
      isDeepStrictEqual({ ...record, typesAt: 0 }, { ...before.record, typesAt: 0 });
    if (!isOnlyMarked)
      publish("etask:queue:changed", { queue, paused: record.paused !== undefined });
    return true;
  }
}

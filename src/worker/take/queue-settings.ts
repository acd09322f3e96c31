/**
 * A worker's live copy of the settings of its queues, such as pauses and concurrency. It lists the
 * keys under `queue/` and then watches them. Before the first listing, the worker takes nothing.
 * While the store is unreachable, the copy stays as it is.
 *
 * The copy may be outdated, and that is safe. Each take applies only if its queue's settings still
 * have the revision in this copy. So a pause holds from its revision on, even if a worker has not
 * seen it yet. A refused take returns the current settings, which are passed to {@link
 * QueueSettings.note}, so a lost watch event does not stop a queue.
 */

import { publish } from "../../base/events/events.ts";
import { type FollowerSink, follow } from "../../coordination/follower.ts";
import type { Entry, Revision, Store, WatchBatch } from "../../store/store.ts";
import { nameOfKey, QUEUES_RANGE } from "../../task/keys/keyspace.ts";
import { takesFrom } from "../../task/keys/names.ts";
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
}

const NOTHING_SET: QueueSetting = { record: {}, revision: 0 };

/** The settings of a worker's queues, kept up to date. */
export class QueueSettings implements FollowerSink, QueueSettingsView {
  readonly #queues: readonly string[];
  readonly #changed: () => void;
  readonly #settings = new Map<string, QueueSetting>();
  /** The revision up to which the view is complete. */
  #seen: Revision | undefined;

  /** `changed` is called whenever the settings of one of `queues` may have changed. */
  constructor(queues: readonly string[], changed: () => void) {
    this.#queues = queues;
    this.#changed = changed;
  }

  /** Whether the settings were read at least once. */
  get known(): boolean {
    return this.#seen !== undefined;
  }

  of(queue: string): QueueSetting {
    return this.#settings.get(queue) ?? NOTHING_SET;
  }

  follow(store: Store, signal: AbortSignal): Promise<void> {
    return follow(store, QUEUES_RANGE, this, signal);
  }

  /** Applies the settings that a refused take has read at `revision`, unless the copy is newer. */
  note(queue: string, entry: Entry | undefined, revision: Revision): void {
    if (this.#seen === undefined || revision < this.#seen) return;
    if (this.#set(queue, entry)) this.#changed();
  }

  reset(entries: readonly Entry[], revision: Revision): void {
    this.#seen = revision;
    const found = new Map(entries.map((entry) => [nameOfKey(entry.key), entry]));
    for (const queue of [...this.#settings.keys(), ...found.keys()])
      this.#set(queue, found.get(queue));
    this.#changed();
  }

  apply({ events, revision }: WatchBatch): void {
    this.#seen = revision;
    let changed = false;
    for (const event of events) {
      const entry = event.type === "put" ? event.entry : undefined;
      // The view may be newer already, after a refused take.
      if (event.modRevision < this.of(nameOfKey(event.key)).revision) continue;
      changed = this.#set(nameOfKey(event.key), entry) || changed;
    }
    if (changed) this.#changed();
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
    publish("etask:queue:changed", { queue, paused: this.of(queue).record.paused !== undefined });
    return true;
  }
}

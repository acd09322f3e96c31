/**
 * One watch for all readers of streams in a process.
 *
 * A subscription holds every entry of its stream after the revision `since`. Whenever that would
 * no longer be true, because its reader is too slow or the history is lost, it drops what it holds
 * and is `behind`: its reader must then read the store as of `since` or later.
 */

import type { Runtime } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { SharedWatch } from "../coordination/shared-watch.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { parseStreamEntryKey, streamsRange } from "../task/keys/stream-keys.ts";
import { currentRevision } from "../task/read/current-revision.ts";

const HELD_BYTES_MAX = 524_288;
/** Approximate size of an entry besides its value. */
const ENTRY_BYTES = 300;

/** The new entries of one stream, for one reader. */
export class StreamSubscription {
  readonly wakeup: Wakeup = new Wakeup();
  since: Revision = 0;
  isBehind = true;
  #entries: Entry[] = [];
  #bytes = 0;

  add(entry: Entry): void {
    this.#entries.push(entry);
    this.#bytes += entry.value.length + ENTRY_BYTES;
    if (this.#bytes > HELD_BYTES_MAX) this.skipTo(entry.modRevision);
    this.wakeup.wake();
  }

  skipTo(revision: Revision): void {
    this.take();
    this.since = Math.max(this.since, revision);
    this.isBehind = true;
    this.wakeup.wake();
  }

  /** Removes the entries, and returns them in order. */
  take(): Entry[] {
    this.#bytes = 0;
    return this.#entries.splice(0).sort((one, other) => (one.key < other.key ? -1 : 1));
  }
}

/** Runs while there are subscriptions. */
export class StreamWatch {
  /** The raw store. Each reader decodes its own stream. */
  readonly store: Store;
  readonly runtime: Runtime;
  readonly #watch: SharedWatch<StreamSubscription>;

  constructor(store: Store, runtime: Runtime) {
    this.store = store;
    this.runtime = runtime;
    this.#watch = new SharedWatch(store, runtime, {
      name: "streams",
      range: streamsRange(),
      hasHeartbeat: false,
      background: true,
      currentRevision: () => currentRevision(store),
      apply: (events) => {
        for (const event of events) {
          if (event.type !== "put") continue;
          const all = this.#watch.topics.get(parseStreamEntryKey(event.key).stream);
          for (const subscription of all ?? []) subscription.add(event.entry);
        }
      },
      skipped: (revision) => {
        for (const all of this.#watch.topics.values()) for (const one of all) one.skipTo(revision);
      },
    });
  }

  /** Feeds a subscription with the entries under a prefix, until the result is disposed. */
  subscribe(stream: string, subscription: StreamSubscription): Disposable {
    this.#watch.add(stream, subscription);
    this.#watch.start(subscription.since);
    subscription.skipTo(this.#watch.position);
    return { [Symbol.dispose]: () => this.#watch.delete(stream, subscription) };
  }

  /** Replaces the watch if it missed an entry that a reader found after a long silence. */
  expect(revision: Revision): void {
    this.#watch.expect(revision);
  }

  close(): Promise<void> {
    return this.#watch.close();
  }
}

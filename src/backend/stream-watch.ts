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
import { parseStreamEntryKey, streamsRange, taskOfStreamKey } from "../task/keys/stream-keys.ts";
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

function topicsOf(key: string): string[] {
  const path = taskOfStreamKey(key).split("/");
  const tasks = path.map((_, index) => path.slice(0, index + 1).join("/"));
  return [parseStreamEntryKey(key).stream, ...tasks];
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
          for (const topic of topicsOf(event.key)) {
            for (const one of this.#watch.topics.get(topic) ?? []) one.add(event.entry);
          }
        }
      },
      skipped: (revision) => {
        for (const all of this.#watch.topics.values()) for (const one of all) one.skipTo(revision);
      },
    });
  }

  /**
   * Feeds a subscription until the result is disposed. A topic is the prefix of a stream's entries,
   * or the id of a task, for all keys of its streams and of those below it.
   */
  subscribe(topics: readonly string[], subscription: StreamSubscription): Disposable {
    for (const topic of topics) this.#watch.add(topic, subscription);
    this.#watch.start(subscription.since);
    subscription.skipTo(this.#watch.position);
    return {
      [Symbol.dispose]: () => {
        for (const topic of topics) this.#watch.delete(topic, subscription);
      },
    };
  }

  /** Replaces the watch if it missed an entry that a reader found after a long silence. */
  expect(revision: Revision): void {
    this.#watch.expect(revision);
  }

  close(): Promise<void> {
    return this.#watch.close();
  }
}

/**
 * Delivers newly written stream entries to all stream readers of an app, over shared watches of
 * the store.
 *
 * A reader creates a `StreamSubscription`, passes it to `StreamWatch.subscribe`, and takes the
 * buffered entries whenever it is woken. Each reader is fed by a single watch, so it gets the
 * entries in the order of their revisions, even if it also follows the streams of child tasks.
 *
 * A subscription receives every entry after the revision `since`. If it cannot keep that promise,
 * because its reader is too slow or the watch has missed changes, it empties its buffer and sets
 * `isBehind`. The reader must then catch up by reading the store.
 */

import type { Runtime } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import type { SharedWatch } from "../coordination/shared-watch.ts";
import { TopicWatches } from "../coordination/topic-watches.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { streamsRange, streamsTreeRange, taskOfStreamKey } from "../task/keys/stream-keys.ts";
import { currentRevision } from "../task/read/current-revision.ts";

const BUFFERED_BYTES_MAX = 524_288;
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
    if (this.#bytes > BUFFERED_BYTES_MAX) this.skipTo(entry.modRevision);
    this.wakeup.wake();
  }

  /** Drops the buffer, and tells the reader to get everything up to `revision` from the store. */
  skipTo(revision: Revision): void {
    this.take();
    this.since = Math.max(this.since, revision);
    this.isBehind = true;
    this.wakeup.wake();
  }

  /** Removes the entries, and returns them sorted by key. */
  take(): Entry[] {
    this.#bytes = 0;
    return this.#entries.splice(0).sort((one, other) => (one.key < other.key ? -1 : 1));
  }
}

type Listener = Pick<StreamSubscription, "add" | "skipTo">;

/**
 * Returns the *topics* (the names under which listeners register) that a key belongs to. The topic
 * `{id}#` stands for one task, and `{id}` for a task with its descendants. So a key of the task
 * `a/b` belongs to `a/b#`, `a` and `a/b`.
 */
function topicsOf(key: string): string[] {
  const id = taskOfStreamKey(key);
  const path = id.split("/");
  return [`${id}#`, ...path.map((_, index) => path.slice(0, index + 1).join("/"))];
}

function skipAll({ topics }: Pick<SharedWatch<Listener>, "topics">, revision: Revision): void {
  for (const all of topics.values()) for (const one of all) one.skipTo(revision);
}

/** Routes watch events to subscriptions. It watches the store only while there are any. */
export class StreamWatch {
  /** The raw store. Each reader decodes its own stream. */
  readonly store: Store;
  readonly runtime: Runtime;
  readonly #watches: TopicWatches<Listener>;

  constructor(store: Store, runtime: Runtime) {
    this.store = store;
    this.runtime = runtime;
    this.#watches = new TopicWatches(store, runtime, {
      name: "streams",
      range: streamsRange(),
      rangeOf: (topic) =>
        topic.endsWith("#") ? streamsRange(topic.slice(0, -1)) : streamsTreeRange(topic),
      background: true,
      currentRevision: () => currentRevision(store),
      apply: (events, { topics }) => {
        for (const event of events) {
          if (event.type !== "put") continue;
          for (const topic of topicsOf(event.key)) {
            for (const one of topics.get(topic) ?? []) one.add(event.entry);
          }
        }
      },
      // In both cases the watch may have missed changes, so its readers must read the store.
      skipped: (revision, watch) => void skipAll(watch, revision),
      catchUp: (revision, watch) => {
        skipAll(watch, revision);
        return true;
      },
    });
  }

  /**
   * Feeds the subscription until the result is disposed: with the streams of task `id` that have
   * these key `prefixes`, or by default with all streams of the task and its descendants.
   */
  subscribe(
    { id, prefixes }: { id: string; prefixes?: readonly string[] },
    subscription: StreamSubscription,
  ): Disposable {
    const topic = prefixes ? `${id}#` : id;
    const listener: Listener = {
      add: (entry) => {
        const isWanted = prefixes?.some((prefix) => entry.key.startsWith(prefix)) ?? true;
        if (isWanted) subscription.add(entry);
      },
      skipTo: (revision) => subscription.skipTo(revision),
    };
    this.#watches.add(topic, listener);
    const watch = this.#watches.of(topic);
    watch?.start(subscription.since);
    // A shared watch may be further ahead already; the reader gets the difference from the store.
    subscription.skipTo(watch?.position ?? 0);
    return { [Symbol.dispose]: () => this.#watches.delete(topic, listener) };
  }

  close(): Promise<void> {
    return this.#watches.close();
  }
}

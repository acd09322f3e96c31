/**
 * The watches for all readers of streams in a process. Each reader is fed by a single watch, so it
 * gets chunks and links to children in the order of their revisions.
 *
 * A subscription holds every entry of its stream after the revision `since`. Whenever that would
 * no longer be true, because its reader is too slow or the history is lost, it drops what it holds
 * and is `behind`: its reader must then read the store.
 */

import type { Runtime } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import type { SharedWatch } from "../coordination/shared-watch.ts";
import { TopicWatches } from "../coordination/topic-watches.ts";
import type { Entry, KeyRange, Revision, Store } from "../store/store.ts";
import { streamsRange, streamsTreeRange, taskOfStreamKey } from "../task/keys/stream-keys.ts";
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

/** What a reader follows. */
export interface StreamSource {
  /** The task. */
  readonly id: string;
  /** Prefixes of some of its streams. Default: all keys of its streams and of those below it. */
  readonly prefixes?: readonly string[];
}

type Listener = Pick<StreamSubscription, "add" | "skipTo">;

/** The topic `{id}#` stands for one task, and `{id}` also for those below it. */
function topicsOf(key: string): string[] {
  const id = taskOfStreamKey(key);
  const path = id.split("/");
  return [`${id}#`, ...path.map((_, index) => path.slice(0, index + 1).join("/"))];
}

function rangeOf(topic: string): KeyRange {
  return topic.endsWith("#") ? streamsRange(topic.slice(0, -1)) : streamsTreeRange(topic);
}

function skipAll({ topics }: Pick<SharedWatch<Listener>, "topics">, revision: Revision): void {
  for (const all of topics.values()) for (const one of all) one.skipTo(revision);
}

/** Runs while there are subscriptions. */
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
      rangeOf,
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
      skipped: (revision, watch) => void skipAll(watch, revision),
      catchUp: (revision, watch) => {
        skipAll(watch, revision);
        return true;
      },
    });
  }

  /** Feeds the subscription until the result is disposed. */
  subscribe({ id, prefixes }: StreamSource, subscription: StreamSubscription): Disposable {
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
    subscription.skipTo(watch?.position ?? 0);
    return { [Symbol.dispose]: () => this.#watches.delete(topic, listener) };
  }

  close(): Promise<void> {
    return this.#watches.close();
  }
}

/**
 * Tells any number of waiters when a key that they have read changes, so that none of them polls.
 *
 * A waiter names keys that existed at a revision. Watches report their changes. If a watch may have
 * missed one, the key is read again: it has changed if it is gone or newer. The key of a task's
 * state stands for its spec too, because a task may have no state.
 *
 * If the store's watches can lose events, one key is read in each period, however many there are.
 */

import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { TopicWatches } from "../../coordination/topic-watches.ts";
import { afterKey, type KeyRange, prefixRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { parseTaskKey, taskKey } from "../keys/keyspace.ts";
import { currentRevision } from "./current-revision.ts";

const CHECK_MS = 1_000;

interface Wait {
  readonly waiter: string;
  readonly key: string;
  after: Revision;
}

/** The key by which to await a change or the removal of a task. */
export function awaitedKeyOf(id: string): string {
  return taskKey(id, "state");
}

/** The keys that the waiters of one loop await. */
export class AwaitedKeys implements AsyncDisposable {
  /** The size of the changes that nobody awaited. Many keys share a watch of their whole family. */
  unawaitedBytes = 0;
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #changed: (waiter: string) => void;
  readonly #checkMs: number;
  readonly #byWaiter = new Map<string, ReadonlyMap<string, Wait>>();
  /** All waits, in the order of their next check. */
  readonly #rotation = new Set<Wait>();
  /** The waits whose watch may have missed a change, so that their keys must be read. */
  readonly #unsure = new Set<Wait>();
  readonly #watchesByFamily = new Map<string, TopicWatches<Wait>>();
  readonly #wakeup = new Wakeup();
  readonly #ending = new AbortController();
  readonly #checking: Promise<void>;
  #recheckedAt = Number.NEGATIVE_INFINITY;

  /** `changed` may be called more often than keys change. */
  constructor(
    store: Store,
    runtime: Runtime,
    changed: (waiter: string) => void,
    checkMs: number = CHECK_MS,
  ) {
    this.#store = store;
    this.#runtime = runtime;
    this.#changed = changed;
    this.#checkMs = checkMs;
    this.#checking = runLoop("awaited keys", runtime, this.#ending.signal, (signal) =>
      this.#checkUntil(signal),
    );
  }

  /** Replaces the keys of a waiter, which has read all of them at `after` or later. */
  set(waiter: string, keys: readonly string[], after: Revision): void {
    if (this.#ending.signal.aborted) return;
    const before = this.#byWaiter.get(waiter);
    const waits = new Map<string, Wait>();
    for (const key of new Set(keys)) {
      const wait = before?.get(key) ?? this.#begin({ waiter, key, after });
      // The watch has already reported a change that the waiter's read did not show.
      if (after < wait.after) this.#recheck(wait);
      wait.after = after;
      waits.set(key, wait);
    }
    for (const [key, wait] of before ?? []) if (!waits.has(key)) this.#end(wait);
    if (waits.size > 0) this.#byWaiter.set(waiter, waits);
    else this.#byWaiter.delete(waiter);
  }

  delete(waiter: string): void {
    this.set(waiter, [], 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    const closing = [...this.#watchesByFamily.values()].map((watches) => watches.close());
    await Promise.all([...closing, this.#checking]);
  }

  #begin(wait: Wait): Wait {
    const watches = this.#watchesOf(wait.key);
    watches.add(wait.key, wait);
    const watch = watches.of(wait.key);
    watch?.start(wait.after);
    if (watch && watch.position > wait.after) this.#recheck(wait);
    this.#rotation.add(wait);
    return wait;
  }

  #end(wait: Wait): void {
    this.#watchesOf(wait.key).delete(wait.key, wait);
    this.#rotation.delete(wait);
    this.#unsure.delete(wait);
  }

  #recheck(wait: Wait): void {
    this.#unsure.add(wait);
    this.#wakeup.wake();
  }

  #watchesOf(key: string): TopicWatches<Wait> {
    const family = key.slice(0, key.indexOf("/") + 1);
    const watches = this.#watchesByFamily.get(family) ?? this.#createWatches(family);
    this.#watchesByFamily.set(family, watches);
    return watches;
  }

  #createWatches(family: string): TopicWatches<Wait> {
    const check = { everyMs: () => this.#checkMs, spotCheck: () => this.#recheckNext() };
    return new TopicWatches<Wait>(this.#store, this.#runtime, {
      name: "awaited keys",
      range: prefixRange(family),
      rangeOf,
      check,
      background: true,
      currentRevision: () => currentRevision(this.#store),
      apply: (events, { topics }): undefined => {
        for (const event of events) {
          const { key, modRevision } = event;
          const waits = topics.get(topicOf(key));
          if (!waits && event.type === "put") this.unawaitedBytes += event.entry.value.byteLength;
          for (const wait of waits ?? []) {
            if (modRevision <= wait.after) continue;
            wait.after = modRevision;
            this.#changed(wait.waiter);
          }
        }
      },
      skipped: (_revision, { topics }): undefined => {
        for (const waits of topics.values()) for (const wait of waits) this.#recheck(wait);
      },
    });
  }

  /** Checks the next wait, round-robin. Every watch calls this; only one call a period counts. */
  #recheckNext(): void {
    const now = this.#runtime.clock.monotonic();
    const [next] = this.#rotation;
    if (!next || now - this.#recheckedAt < this.#checkMs / 2) return;
    this.#recheckedAt = now;
    this.#rotation.delete(next);
    this.#rotation.add(next);
    this.#recheck(next);
  }

  async #checkUntil(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await mapConcurrent([...this.#unsure], (wait) => this.#check(wait));
      await this.#wakeup.wait(signal);
    }
  }

  async #check(wait: Wait): Promise<void> {
    if (this.#ending.signal.aborted || !this.#unsure.delete(wait)) return;
    try {
      const { entries } = await this.#store.range(rangeOf(wait.key), { keysOnly: true });
      const isSame = entries.length > 0 && entries.every((each) => each.modRevision <= wait.after);
      if (!isSame && this.#rotation.has(wait)) this.#changed(wait.waiter);
    } catch (error) {
      if (this.#rotation.has(wait)) this.#recheck(wait);
      throw error;
    }
  }
}

function topicOf(key: string): string {
  const task = parseTaskKey(key);
  return task?.part === "spec" ? awaitedKeyOf(task.id) : key;
}

function rangeOf(key: string): KeyRange {
  const task = parseTaskKey(key);
  return { start: task ? taskKey(task.id, "spec") : key, end: afterKey(key) };
}

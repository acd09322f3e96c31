/** One watch for all lists of a feed, which runs only while a list is open. It reads no tasks. */

import type { Store, WatchEvent } from "../../store/store.ts";
import { parseTaskKey, tasksRange } from "../../task/keys/keyspace.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { joinTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";

/** An open list. */
export interface ListListener {
  /** The task `id` has changed; without an id, the tag may have a new task. */
  changed(id?: string): void;
  /** The watch has failed, and reports nothing more. */
  failed(error: unknown): void;
}

/** Tells each list about the tasks that it shows, and about new ones with its tag. */
export class ListWatch {
  readonly #topics = new Map<ListListener, readonly string[]>();
  readonly #listeners = new Map<string, Set<ListListener>>();
  #run: { readonly stop: AbortController; readonly started: Promise<unknown> } | undefined;

  /** Replaces what a listener hears of. Once this resolves, it misses no change. */
  async listen(
    store: Store,
    listener: ListListener,
    tag: string,
    ids: readonly string[],
  ): Promise<void> {
    this.#forget(listener);
    const topics = [`tag ${tag}`, ...ids.map((id) => `id ${id}`)];
    this.#topics.set(listener, topics);
    for (const topic of topics) {
      this.#listeners.set(topic, (this.#listeners.get(topic) ?? new Set()).add(listener));
    }
    if (!this.#run) {
      const [stop, started] = [new AbortController(), currentRevision(store)];
      this.#run = { stop, started };
      void this.#watch(store, started, stop.signal);
    }
    await this.#run.started;
  }

  /** The last listener to leave stops the watch. */
  leave(listener: ListListener): void {
    this.#forget(listener);
    if (this.#topics.size > 0) return;
    this.#run?.stop.abort();
    this.#run = undefined;
  }

  #forget(listener: ListListener): void {
    for (const topic of this.#topics.get(listener) ?? []) {
      const others = this.#listeners.get(topic);
      others?.delete(listener);
      if (others?.size === 0) this.#listeners.delete(topic);
    }
    this.#topics.delete(listener);
  }

  async #watch(store: Store, started: Promise<number>, signal: AbortSignal): Promise<void> {
    try {
      const after = await started;
      for await (const { events } of store.watch(tasksRange(""), { after, signal })) {
        for (const event of events) this.#report(event);
      }
      throw new Error("The watch of the task feed has ended.");
    } catch (error) {
      if (signal.aborted) return;
      for (const listener of [...this.#topics.keys()]) {
        this.leave(listener);
        listener.failed(error);
      }
    }
  }

  #report(event: WatchEvent): void {
    const key = parseTaskKey(event.key);
    if (!key) return;
    for (const listener of this.#listeners.get(`id ${key.id}`) ?? []) listener.changed(key.id);
    if (key.part !== "spec" || event.type !== "put") return;
    const task = joinTask([event.entry], event.modRevision);
    if (!task || task.spec.parent) return;
    for (const tag of viewOf(task).tags) {
      for (const listener of this.#listeners.get(`tag ${tag}`) ?? []) listener.changed();
    }
  }
}

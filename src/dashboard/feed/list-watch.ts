/**
 * Notifies the task feed's open lists of changes. A list shows a browser the tasks with one tag.
 *
 * All lists share one store watch over all tasks, which runs only while a list is open. Each list
 * subscribes to topics: `id X` for every task that it shows, and `tag T` for new tasks. The watch
 * only says what changed; the list reads the tasks itself.
 */

import type { App } from "../../app/app.ts";
import { systemRandom } from "../../base/values/random.ts";
import { SharedWatch } from "../../coordination/shared-watch.ts";
import type { WatchEvent } from "../../store/store.ts";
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
  readonly #topics = new Map<ListListener, ReadonlySet<string>>();
  #watch: SharedWatch<ListListener> | undefined;

  /** Sets the tag and the ids that a listener follows. Once this resolves, it misses no change. */
  listen(app: App, listener: ListListener, tag: string, ids: readonly string[]): Promise<void> {
    this.#watch ??= this.#watchOf(app);
    this.#setTopics(listener, new Set([`tag ${tag}`, ...ids.map((id) => `id ${id}`)]));
    return this.#watch.open(() => currentRevision(app.checkedStore));
  }

  /** The last listener to leave stops the watch. */
  leave(listener: ListListener): void {
    this.#setTopics(listener, new Set());
    this.#topics.delete(listener);
    if (this.#topics.size === 0) this.#watch = undefined;
  }

  /** Adds topics before it deletes any, because the watch stops when none is left. */
  #setTopics(listener: ListListener, topics: ReadonlySet<string>): void {
    for (const topic of topics) this.#watch?.add(topic, listener);
    for (const topic of this.#topics.get(listener) ?? []) {
      if (!topics.has(topic)) this.#watch?.delete(topic, listener);
    }
    this.#topics.set(listener, topics);
  }

  #watchOf({ checkedStore: store, services }: App): SharedWatch<ListListener> {
    const runtime = { clock: services.clock, random: systemRandom };
    return new SharedWatch(store, runtime, {
      name: "task feed",
      range: tasksRange(""),
      check: { isHuge: true },
      background: false,
      currentRevision: () => currentRevision(store),
      apply: (events) => {
        for (const event of events) this.#report(event);
      },
      skipped: () => void this.#reportAll(),
      failed: (error) => {
        for (const listener of [...this.#topics.keys()]) {
          this.leave(listener);
          listener.failed(error);
        }
      },
    });
  }

  /** After a failover or restore, any task may have changed. */
  #reportAll(): void {
    for (const [listener, topics] of this.#topics) {
      for (const topic of topics) {
        listener.changed(topic.startsWith("id ") ? topic.slice("id ".length) : undefined);
      }
    }
  }

  #report(event: WatchEvent): void {
    const key = parseTaskKey(event.key);
    if (!key) return;
    for (const listener of this.#watch?.topics.get(`id ${key.id}`) ?? []) listener.changed(key.id);
    // A spec is the record of what was enqueued. Writing one may add a task to its tags' lists.
    if (key.part !== "spec" || event.type !== "put") return;
    const task = joinTask([event.entry], event.modRevision);
    if (!task || task.spec.parent) return;
    for (const tag of viewOf(task).tags) {
      for (const listener of this.#watch?.topics.get(`tag ${tag}`) ?? []) listener.changed();
    }
  }
}

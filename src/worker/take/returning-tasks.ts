/**
 * Tells when a task that this worker has given back is in its window again. The store answers the
 * commit before the watch shows the task, and until then the worker would pick a later task first.
 */
import type { Clock } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { readyOrder } from "../../task/keys/ready-keys.ts";
import type { EntryVersion } from "./picked-entries.ts";

/** The longest wait for the watch. One that starts over meanwhile may not show the task. */
export const SHOWN_MS_MAX = 1_000;

interface Returning {
  /** The entry from which the task was taken. */
  readonly taken: EntryVersion;
  readonly shown: PromiseWithResolvers<void>;
}

/** The tasks that are on their way back to the windows of one worker. */
export class ReturningTasks {
  readonly #clock: Clock;
  readonly #hasPeerFor: (entry: ReadyEntry) => boolean;
  /** By `readyOrder`, which a task keeps even if it returns to another window. */
  readonly #tasks = new Map<string, Returning>();

  constructor(clock: Clock, hasPeerFor: (entry: ReadyEntry) => boolean) {
    this.#clock = clock;
    this.#hasPeerFor = hasPeerFor;
  }

  /**
   * Resolves when the task is back. `requeuing` resolves to whether it has returned to its queue.
   * If another worker could run it, this one may not follow its shard, and awaits only the commit.
   */
  async untilBack(taken: ReadyEntry, requeuing: Promise<boolean>): Promise<void> {
    if (this.#hasPeerFor(taken)) return void (await requeuing);
    const order = readyOrder(taken.key);
    const shown = Promise.withResolvers<void>();
    this.#tasks.set(order, { taken, shown });
    if (await requeuing) {
      const cancelTimer = this.#clock.after(SHOWN_MS_MAX, () => shown.resolve());
      await shown.promise;
      cancelTimer();
    }
    this.#tasks.delete(order);
  }

  /** Notes that a watch or a read has shown a waiting task. */
  note({ key, modRevision }: EntryVersion): void {
    if (this.#tasks.size === 0) return;
    const task = this.#tasks.get(readyOrder(key));
    if (task && modRevision > task.taken.modRevision) task.shown.resolve();
  }

  /** Stops waiting for the watches, because the worker takes no more tasks. */
  clear(): void {
    for (const { shown } of this.#tasks.values()) shown.resolve();
  }
}

import type { Clock } from "../../base/time/clock.ts";
import { inRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";

const VALID_MS = 30_000;

/**
 * Says in which of a worker's queues tasks wait, so that only those are checked for lost events.
 * One read of a key passes any number of empty queues. The answer is shared for 30 s.
 */
export class Survey {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #queues: () => readonly string[];
  #answer: Promise<ReadonlySet<string>> | undefined;
  #validUntil = 0;

  constructor(store: Store, clock: Clock, queues: () => readonly string[]) {
    this.#store = store;
    this.#clock = clock;
    this.#queues = queues;
  }

  /**
   * Whether a task waits in the queue.
   *
   * @throws StoreError when the store cannot be read.
   */
  async hasTasks(queue: string): Promise<boolean> {
    const now = this.#clock.monotonic();
    if (!this.#answer || now >= this.#validUntil) {
      this.#answer = this.#read();
      this.#validUntil = now + VALID_MS;
    }
    return (await this.#answer).has(queue);
  }

  async #read(): Promise<ReadonlySet<string>> {
    const ranges = this.#queues()
      .map((queue) => ({ queue, ...readyRange(queue) }))
      .sort((one, other) => (one.start < other.start ? -1 : 1));
    const end = ranges.at(-1)?.end ?? "";
    const withTasks = new Set<string>();
    let nextKey = "";
    for (const range of ranges) {
      if (nextKey < range.start) {
        const rest = { start: range.start, end };
        const { entries } = await this.#store.range(rest, { limit: 1, keysOnly: true });
        nextKey = entries[0]?.key ?? end;
      }
      if (inRange(range, nextKey)) withTasks.add(range.queue);
    }
    return withTasks;
  }
}

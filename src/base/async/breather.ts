import { type Clock, nextTurn } from "../time/clock.ts";

/** How long a piece of long work may block the event loop, unless its caller wants less. */
const BLOCK_MS_DEFAULT = 10;

/**
 * Keeps long synchronous work from blocking the event loop. After each piece of the work, write `if
 * (breather.isDue) await breather.breathe()`.
 */
export class Breather {
  readonly #clock: Pick<Clock, "monotonic" | "nextTurn">;
  readonly #blockMs: number;
  #since: number;

  constructor(clock: Pick<Clock, "monotonic" | "nextTurn">, blockMs: number = BLOCK_MS_DEFAULT) {
    this.#clock = clock;
    this.#blockMs = blockMs;
    this.#since = clock.monotonic();
  }

  get isDue(): boolean {
    return this.#clock.monotonic() - this.#since >= this.#blockMs;
  }

  /** Resolves after timers, sockets and streams could run. */
  async breathe(): Promise<void> {
    await nextTurn(this.#clock);
    this.#since = this.#clock.monotonic();
  }

  /** Like `items.map(work)`, with a breath between two items whenever one is due. */
  async map<Item, Result>(items: Iterable<Item>, work: (item: Item) => Result): Promise<Result[]> {
    const results: Result[] = [];
    for (const item of items) {
      results.push(work(item));
      if (this.isDue) await this.breathe();
    }
    return results;
  }
}

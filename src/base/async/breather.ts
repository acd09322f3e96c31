import { type Clock, nextTurn } from "../time/clock.ts";

/** How long a piece of long work may block the event loop, unless its caller wants less. */
const HELD_MS = 10;

/** Yields to the event loop during long synchronous work: check `isDue` after each piece. */
export class Breather {
  readonly #clock: Pick<Clock, "monotonic" | "nextTurn">;
  readonly #heldMs: number;
  #since: number;

  constructor(clock: Pick<Clock, "monotonic" | "nextTurn">, heldMs: number = HELD_MS) {
    this.#clock = clock;
    this.#heldMs = heldMs;
    this.#since = clock.monotonic();
  }

  get isDue(): boolean {
    return this.#clock.monotonic() - this.#since >= this.#heldMs;
  }

  /** Resolves after timers, sockets and streams could run. */
  async breathe(): Promise<void> {
    await nextTurn(this.#clock);
    this.#since = this.#clock.monotonic();
  }
}

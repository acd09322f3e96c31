import type { Clock } from "./clock.ts";

const TICK_MS = 250;
const AWAY_MS = 1_500;
const LATELY_MS = 1_000;

/**
 * Detects that this process stood still because it was frozen, swapped out or blocked: messages
 * that arrived meanwhile have not been read yet.
 */
export class Standstill {
  readonly #clock: Clock;
  #tickedAt: number;
  #backAt = Number.NEGATIVE_INFINITY;
  readonly #stop: () => void;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#tickedAt = clock.monotonic();
    let cancel = () => {};
    const tick = () => {
      this.#check();
      cancel = clock.after(TICK_MS, tick);
    };
    tick();
    this.#stop = () => cancel();
  }

  /** Whether it stood still within the last second. */
  get lately(): boolean {
    this.#check();
    return this.#clock.monotonic() - this.#backAt < LATELY_MS;
  }

  stop(): void {
    this.#stop();
  }

  #check(): void {
    const now = this.#clock.monotonic();
    if (now - this.#tickedAt > AWAY_MS) this.#backAt = now;
    this.#tickedAt = now;
  }
}

import type { Clock } from "./clock.ts";

const TICK_MS = 250;
/** A longer gap between two ticks counts as a standstill. */
const STANDSTILL_MS = 1_500;
const LATELY_MS = 1_000;

/**
 * Detects that this process has just stood still, because it was frozen, swapped out or blocked. An
 * agent needs to know, because messages that arrived meanwhile have not been read yet. A timer
 * ticks four times a second, and a long gap between two ticks reveals the standstill.
 */
export class Standstill {
  readonly #clock: Clock;
  #tickedAt: number;
  #resumedAt = Number.NEGATIVE_INFINITY;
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

  /** Whether a standstill has ended within the last second. */
  get lately(): boolean {
    this.#check();
    return this.#clock.monotonic() - this.#resumedAt < LATELY_MS;
  }

  stop(): void {
    this.#stop();
  }

  #check(): void {
    const now = this.#clock.monotonic();
    if (now - this.#tickedAt > STANDSTILL_MS) this.#resumedAt = now;
    this.#tickedAt = now;
  }
}

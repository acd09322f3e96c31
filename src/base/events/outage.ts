import { type CancelTimer, type Clock, systemClock } from "../time/clock.ts";

/** A failure waits this long, so that the store's driver can report the outage first. */
const DELAY_MS = 1_500;
const AGAIN_MS = 60_000;

/**
 * Decides which failures to log during an outage of the store, when all background work keeps
 * failing: one a minute, and none while the outage itself has been reported.
 */
export class Outage {
  readonly #clock: Clock;
  #away = false;
  #cancel: CancelTimer | undefined;
  #reportedAt = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock = systemClock) {
    this.#clock = clock;
  }

  /** Call on each failure caused by the store; calls `report` if it should be logged. */
  failed(report: () => void): void {
    if (this.#isReported() || this.#cancel) return;
    this.#cancel = this.#clock.after(DELAY_MS, () => {
      this.#cancel = undefined;
      if (this.#isReported()) return;
      this.#reportedAt = this.#clock.monotonic();
      report();
    });
  }

  /** The store was reported as away or as back; some calls fail only after that. */
  noteReported(away: boolean): void {
    this.#away = away;
    this.#reportedAt = this.#clock.monotonic();
  }

  #isReported(): boolean {
    return this.#away || this.#clock.monotonic() < this.#reportedAt + AGAIN_MS;
  }
}

import { type CancelTimer, type Clock, systemClock } from "../time/clock.ts";

/** A failure waits this long, so that the store's driver can report the outage first. */
const DELAY_MS = 1_500;
const QUIET_MS = 60_000;

/**
 * Throttles the log while the store is unavailable, when every background loop keeps failing.
 *
 * Normally the store's driver logs the outage itself. Then no failure is logged until a minute
 * after the store is back. If the driver reports nothing, one failure a minute is logged.
 */
export class Outage {
  readonly #clock: Clock;
  #away = false;
  #pendingTimer: CancelTimer | undefined;
  #reportedAt = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock = systemClock) {
    this.#clock = clock;
  }

  /** Call on each failure caused by the store; calls `report` if it should be logged. */
  failed(report: () => void): void {
    if (this.#shouldStayQuiet() || this.#pendingTimer) return;
    this.#pendingTimer = this.#clock.after(DELAY_MS, () => {
      this.#pendingTimer = undefined;
      if (this.#shouldStayQuiet()) return;
      this.#reportedAt = this.#clock.monotonic();
      report();
    });
  }

  /**
   * Call this when the driver has reported the store as away or as back. Either starts a quiet
   * minute, because some calls fail only after the store is back.
   */
  noteReported(away: boolean): void {
    this.#away = away;
    this.#reportedAt = this.#clock.monotonic();
  }

  #shouldStayQuiet(): boolean {
    return this.#away || this.#clock.monotonic() < this.#reportedAt + QUIET_MS;
  }
}

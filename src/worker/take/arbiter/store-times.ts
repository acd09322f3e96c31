import type { Clock } from "../../../base/time/clock.ts";

/** A longer call has met an outage, and is no guide to the next one, so it is ignored. */
const CALL_MS_MAX = 2_000;
/** For how long the time of the last take stays valid. */
const VALID_MS = 30_000;
/**
 * A measured take counts in full up to this time, or up to {@link RISE_MAX} times the current
 * estimate. So one slow take cannot make the worker wait for seconds.
 */
const TRUSTED_MS = 20;
const RISE_MAX = 4;

/**
 * Estimates how long another worker needs for a take. Workers wait for each other before they take
 * a task, and on a slow store they must wait longer. The estimate comes from this worker's own
 * takes, and from its periodic reads of the other workers' tasks.
 */
export class StoreTimes {
  readonly #clock: Clock;
  #takeMs = 0;
  #takenAt = 0;
  #readMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * The estimate. A take lasts at least as long as a read, and a worker without tasks can measure
   * only reads.
   */
  get takeMs(): number {
    return Math.max(this.#takeMs, this.#readMs);
  }

  /** Notes the duration of a take. The time of takes rises quickly, and falls by at most half. */
  noteTake(ms: number): void {
    if (ms > CALL_MS_MAX) return;
    const mostMs = Math.max(TRUSTED_MS, RISE_MAX * this.takeMs);
    this.#takeMs = Math.max(Math.min(ms, mostMs), this.#takeMs / 2);
    // A quick take shows that a slow read is outdated, and the next read may be long in coming.
    this.#readMs = Math.min(this.#readMs, ms);
    this.#takenAt = this.#clock.monotonic();
  }

  /**
   * Notes the duration of a read. If reads have become faster by some time, takes are assumed to
   * have become faster by as much.
   */
  noteRead(ms: number): void {
    if (ms <= CALL_MS_MAX) {
      if (ms < this.#readMs) this.#takeMs = Math.max(0, this.#takeMs - (this.#readMs - ms));
      this.#readMs = ms;
    }
    if (this.#clock.monotonic() - this.#takenAt > VALID_MS) this.#takeMs = 0;
  }
}

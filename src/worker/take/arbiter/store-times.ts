import type { Clock } from "../../../base/time/clock.ts";

/** A longer call has met an outage, which says nothing about the next one. */
const CALL_MS_MAX = 2_000;
/** An older take says nothing either. */
const VALID_MS = 30_000;
/** Beyond this time, each take raises the estimate by at most this factor. */
const BELIEVED_MS = 20;
const RISE_MAX = 4;

/** Estimates how long another worker needs for a take, from this worker's own calls. */
export class StoreTimes {
  readonly #clock: Clock;
  #takeMs = 0;
  #takenAt = 0;
  #readMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A take lasts at least as long as a read, which is all that an idle worker can measure. */
  get takeMs(): number {
    return Math.max(this.#takeMs, this.#readMs);
  }

  /** Notes the time of a take. One slow take must not make the worker wait for seconds. */
  took(ms: number): void {
    if (ms > CALL_MS_MAX) return;
    const mostMs = Math.max(BELIEVED_MS, RISE_MAX * this.takeMs);
    this.#takeMs = Math.max(Math.min(ms, mostMs), this.#takeMs / 2);
    // A quick take shows that a slow read is outdated. The next search may be long in coming.
    this.#readMs = Math.min(this.#readMs, ms);
    this.#takenAt = this.#clock.monotonic();
  }

  /** Notes the time of a read. A delay that reads no longer have is gone from takes too. */
  read(ms: number): void {
    if (ms <= CALL_MS_MAX) {
      if (ms < this.#readMs) this.#takeMs = Math.max(0, this.#takeMs - (this.#readMs - ms));
      this.#readMs = ms;
    }
    if (this.#clock.monotonic() - this.#takenAt > VALID_MS) this.#takeMs = 0;
  }
}

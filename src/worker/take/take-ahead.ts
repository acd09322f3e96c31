import type { Clock } from "../../base/time/clock.ts";

/**
 * The shortest assumed time between two handlers' ends. With {@link TAKE_MS_MAX}, it bounds the
 * number of tasks that are taken ahead.
 */
const TASK_MS_MIN = 0.05;

/**
 * The longest time assumed for a take. During a store outage takes last much longer, which is no
 * guide to the next one.
 */
const TAKE_MS_MAX = 50;

/**
 * Estimates how many tasks a worker should take in addition to its free slots.
 *
 * A take needs a round trip to the store. Quick handlers may end meanwhile, and their slots would
 * be empty until the next take. So the worker takes as many more tasks as can end during one take,
 * and each waits about that long for its slot. For example, if a take lasts 10 ms and a handler
 * ends every 2 ms, the count is 5. If handlers are slow, none ends during a take, and the count is
 * 0.
 *
 * The rate of ends is the number of handlers that have ended, divided by the time in which any
 * handler ran. Time in which all slots were empty is left out, because it does not depend on the
 * handlers.
 */
export class TakeAhead {
  readonly #clock: Clock;
  #count = 0;
  #isSlow = false;
  /**
   * The handlers that have ended, and the time in which any ran. Both are halved at each take, so
   * that recent handlers weigh most.
   */
  #ended = 0;
  #busyMs = 0;
  #busySince: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The number of tasks to take in addition to the free slots. */
  get count(): number {
    return this.#count;
  }

  /** Whether handlers were measured to be too slow to take ahead. False until one has ended. */
  get isSlow(): boolean {
    return this.#isSlow;
  }

  /** Notes that a handler starts while no other runs. */
  busy(): void {
    this.#busySince = this.#clock.monotonic();
  }

  /** Notes that no handler runs any more. */
  idle(): void {
    this.#addBusyTime(this.#clock.monotonic());
    this.#busySince = undefined;
  }

  handlerEnded(): void {
    this.#ended += 1;
  }

  /** Notes that a take begins. Call the returned function when it is over, to update the count. */
  begin(): () => void {
    const beganAt = this.#clock.monotonic();
    return () => {
      const now = this.#clock.monotonic();
      this.#addBusyTime(now);
      const takeMs = Math.min(TAKE_MS_MAX, now - beganAt);
      const taskMs = Math.max(TASK_MS_MIN, this.#busyMs / this.#ended);
      const endsDuringTake = this.#ended === 0 ? 0 : Math.floor(takeMs / taskMs);
      // Rises at once and falls slowly, because takes differ in length.
      const decayed = Math.floor((3 * this.#count + endsDuringTake) / 4);
      this.#count = Math.max(endsDuringTake, decayed);
      this.#isSlow = this.#ended > 0 && this.#count === 0;
      this.#ended /= 2;
      this.#busyMs /= 2;
    };
  }

  /** Notes that handlers have become slow: tasks taken ahead did not get a slot in time. */
  reset(): void {
    this.#count = 0;
    this.#ended = 0;
    this.#busyMs = 0;
  }

  #addBusyTime(now: number): void {
    if (this.#busySince === undefined) return;
    this.#busyMs += now - this.#busySince;
    this.#busySince = now;
  }
}

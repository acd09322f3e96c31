import type { Clock } from "../../base/time/clock.ts";

/** Shortest time assumed for a task; with {@link TAKE_MS_MAX}, it bounds what is taken ahead. */
const TASK_MS_MIN = 0.05;

/**
 * Longest time assumed for a take. While the store is away, takes last long, which says nothing
 * about the next one.
 */
const TAKE_MS_MAX = 50;

/**
 * The number of tasks to take beyond the free slots.
 *
 * A take needs some time. Quick handlers may end meanwhile, and their slots would be empty until
 * the next take. So as many more tasks are taken as can end during a take, and each waits about
 * that long for its slot. If handlers are slow, none can end, and nothing is taken ahead.
 *
 * The estimate is based on the number of handlers that have ended, and on the time in which any
 * ran. Time in which all slots wait for a take does not count, since it says nothing about
 * handlers.
 */
export class TakeAhead {
  readonly #clock: Clock;
  #count = 0;
  #isSlow = false;
  /** Handlers that have ended, and the time in which any ran; both are halved at each take. */
  #ended = 0;
  #busyMs = 0;
  #busySince: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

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
    this.#account(this.#clock.monotonic());
    this.#busySince = undefined;
  }

  handlerEnded(): void {
    this.#ended += 1;
  }

  /** Notes that a take begins; call the returned function when it is over. */
  begin(): () => void {
    const beganAt = this.#clock.monotonic();
    return () => {
      const now = this.#clock.monotonic();
      this.#account(now);
      const takeMs = Math.min(TAKE_MS_MAX, now - beganAt);
      const taskMs = Math.max(TASK_MS_MIN, this.#busyMs / this.#ended);
      const meanwhile = this.#ended === 0 ? 0 : Math.floor(takeMs / taskMs);
      // Rises at once and falls slowly, because takes differ in length.
      const down = Math.floor((3 * this.#count + meanwhile) / 4);
      this.#count = Math.max(meanwhile, down);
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

  #account(now: number): void {
    if (this.#busySince === undefined) return;
    this.#busyMs += now - this.#busySince;
    this.#busySince = now;
  }
}

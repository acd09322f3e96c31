import { preloadModules } from "../app/preload.ts";
import { WaitTimeoutError } from "../base/errors.ts";
import { type CancelTimer, type Clock, nextTurn, systemClock } from "../base/time/clock.ts";
import { type Duration, durationMs } from "../base/time/duration.ts";

/** If the event loop turns this often in `settle` without becoming idle, the program is looping. */
const TURNS_MAX = 100_000;
/** The most time that may pass at once: a hundred years. */
export const PASSING_MS_MAX = 3_155_760_000_000;

interface Timer {
  /** When the timer fires, on the scale of `monotonic()`. */
  at: number;
  readonly action: () => void;
}

/**
 * A clock that stands still until a test moves it.
 *
 * Timers fire only while a call such as {@link VirtualClock.advance} moves the time. `nextTurn`
 * does not wait for that: it uses the real event loop, so that a store on this clock answers even
 * while time stands still.
 */
export class VirtualClock implements Clock {
  readonly #startedAt: number;
  readonly #timers = new Set<Timer>();
  /** The time that {@link VirtualClock.advance} has passed. */
  #elapsedMs = 0;
  /** How much of the wall time {@link VirtualClock.leap} has passed over. */
  #leaptMs = 0;
  /** The number of callbacks of `nextTurn` that have yet to run. */
  #turnsPending = 0;
  #advancing = false;

  /** `now`: the initial wall time in milliseconds since the epoch. */
  constructor(now: number = Date.UTC(2030, 0, 1)) {
    this.#startedAt = now;
    // Virtual time does not wait for a dynamic import, so load those modules now.
    preloadModules();
  }

  /** The wall time since the epoch, in whole milliseconds like that of a real clock. */
  now(): number {
    return Math.floor(this.#startedAt + this.uptime());
  }

  /** Milliseconds since the clock was created, including leaps. */
  uptime(): number {
    return this.#elapsedMs + this.#leaptMs;
  }

  /** Milliseconds since the clock was created, without leaps. Timers count in this time. */
  monotonic(): number {
    return this.#elapsedMs;
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted === true) return reject(signal.reason);
      const onAbort = () => {
        cancel();
        reject(signal?.reason);
      };
      const cancel = this.after(ms, () => {
        signal?.removeEventListener("abort", onAbort);
        resolve();
      });
      signal?.addEventListener("abort", onAbort, { once: true });
    });
  }

  after(ms: number, action: () => void): CancelTimer {
    const timer = { at: this.#elapsedMs + Math.max(0, ms), action };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  }

  nextTurn(action: () => void): void {
    this.#turnsPending += 1;
    systemClock.nextTurn(() => {
      this.#turnsPending -= 1;
      action();
    });
  }

  /** Milliseconds until the next timer fires; `undefined` if there is none. */
  untilNextTimer(): number | undefined {
    const timer = this.#nextTimer();
    return timer === undefined ? undefined : timer.at - this.#elapsedMs;
  }

  /**
   * Moves time forward, by milliseconds or by text such as `"5m"`. Fires all timers that become
   * due, including those created on the way, in the order of their times (equal times: in the order
   * of creation). After each timer it waits until the program is idle, but not for real I/O. Await
   * each call before you make the next.
   */
  async advance(time: Duration): Promise<void> {
    const ms = typeof time === "number" ? time : durationMs("time", time, 0, PASSING_MS_MAX);
    await this.#exclusively(() => this.#advanceTo(this.#elapsedMs + ms));
  }

  /**
   * Jumps `ms` ahead, like a computer that is suspended and wakes up again: the time of day is
   * later, and every timer that has come due fires once. A year costs no more than a minute, but
   * whatever was due in between happens late. `testApp` leaps only over periods in which nothing is
   * due.
   */
  async leap(ms: number): Promise<void> {
    await this.#exclusively(async () => {
      await this.settle();
      this.#leaptMs += ms;
      const due = [...this.#timers].filter(({ at }) => at <= this.#elapsedMs + ms);
      due.sort((a, b) => a.at - b.at);
      // Monotonic time does not move in a leap, so the timers are moved closer instead.
      for (const timer of this.#timers) timer.at = Math.max(this.#elapsedMs, timer.at - ms);
      // A timer that an earlier one has cancelled is no longer in the set, and does not fire.
      for (const timer of due) if (this.#timers.delete(timer)) timer.action();
      await this.settle();
    });
  }

  /**
   * Moves time forward from timer to timer until `promise` settles, and returns its result. For
   * programs with a store in memory, because time does not wait for real I/O.
   *
   * @throws WaitTimeoutError (`WAIT_TIMEOUT`) when it has not settled after `longest`, or when no
   *   timer is left that could help.
   */
  async until<T>(promise: Promise<T>, longest: Duration = "1d"): Promise<T> {
    const end = this.#elapsedMs + durationMs("longest", longest, 0, PASSING_MS_MAX);
    let settled = false;
    const settle = () => {
      settled = true;
    };
    promise.then(settle, settle);
    await this.settle();
    while (!settled) {
      const timer = this.#nextTimer();
      if (timer === undefined || timer.at > end) throw this.#timeoutError(timer !== undefined);
      await this.advance(Math.max(0, timer.at - this.#elapsedMs));
    }
    return promise;
  }

  /** Waits until nothing more can happen without time passing. */
  async settle(): Promise<void> {
    let quiet = false;
    for (let iteration = 0; !quiet; iteration++) {
      if (iteration > TURNS_MAX)
        throw new Error(`The program did not become idle at ${this.now()}.`);
      await nextTurn(systemClock);
      quiet = this.#turnsPending === 0;
    }
  }

  #timeoutError(hasTimersLeft: boolean): WaitTimeoutError {
    const remedy = hasTimersLeft
      ? 'Allow more time, as in until(promise, "7d"), or use testApp, which skips days at once.'
      : "No timers are left to fire. The virtual clock does not wait for real I/O, except in testApp.";
    const now = new Date(this.now()).toISOString();
    return new WaitTimeoutError(`The wait timed out at ${now}. ${remedy}`);
  }

  /** Runs `move`, and throws if the time is being moved already. */
  async #exclusively(move: () => Promise<void>): Promise<void> {
    if (this.#advancing) throw new Error("The virtual clock is already being advanced.");
    this.#advancing = true;
    try {
      await move();
    } finally {
      this.#advancing = false;
    }
  }

  async #advanceTo(end: number): Promise<void> {
    await this.settle();
    for (let timer = this.#nextTimer(); timer && timer.at <= end; timer = this.#nextTimer()) {
      this.#elapsedMs = Math.max(this.#elapsedMs, timer.at);
      this.#timers.delete(timer);
      timer.action();
      await this.settle();
    }
    this.#elapsedMs = end;
  }

  /** Of several earliest timers, returns the first one created: a set keeps that order. */
  #nextTimer(): Timer | undefined {
    let next: Timer | undefined;
    for (const timer of this.#timers) if (next === undefined || timer.at < next.at) next = timer;
    return next;
  }
}

/** Creates a {@link VirtualClock} that starts at `now`, by default at the beginning of 2030. */
export function createVirtualClock(now?: number): VirtualClock {
  return new VirtualClock(now);
}

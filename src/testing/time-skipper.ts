/**
 * Moves the virtual clock of `testApp`, so that a test gets through days of retries and sleeps in a
 * moment. A move is one call of `skip`, `until` or `stopWorkers`. The first two repeat these
 * steps:
 *
 * - While a handler runs, virtual time stands still, because the handler may wait for real I/O.
 * - While the app is busy, time advances from one timer to the next, and every timer fires.
 * - Once the app is quiet, time leaps to the next thing that is due, such as a retry. Periodic
 *   timers fire only once for a whole leap, so its length costs nothing.
 */

import type { App } from "../app/app.ts";
import { systemClock } from "../base/time/clock.ts";
import { listQueues } from "../broker/queues/queue-view.ts";
import { StoreClosedError } from "../store/store-errors.ts";
import { nextDue } from "./next-due.ts";
import { requireRealTimers } from "./real-timers.ts";
import type { VirtualClock } from "./virtual-clock.ts";

/**
 * For this long after a task has changed, time advances from timer to timer, because more may
 * follow soon. After that it leaps to the next thing that is due.
 */
const QUIET_MS = 1_500;
/** Replaces {@link QUIET_MS} while tasks wait in a queue without starting, for whatever reason. */
const LONG_QUIET_MS = 30_000;
/** How far `until` leaps if nothing is due. Each further leap in a row is twice as long. */
const FIRST_LEAP_MS = 60_000;
/** How long a handler may continue when its worker stops, in real time. */
const CLOSING_MS = 1_000;
/** How long the clock waits for a codec that gives no answer, in real time. */
const CODEC_MS = 3_000;

/** Advances a test's clock. It leaps while nothing is due, and stands while a handler runs. */
export class TimeSkipper {
  /** The app whose worker runs; another one after a restart. */
  app: App;
  /** The errors with which replays have failed the test. The clock stops at the first one. */
  readonly failures: ReplayFailures = new ReplayFailures();
  readonly #clock: VirtualClock;
  /** When a task last changed, by the monotonic virtual time. */
  #changedAt = 0;
  /** Settles when all moves that were requested so far have ended. */
  #lastMove: Promise<unknown> = Promise.resolve();
  #openMoves = 0;
  #closing = false;
  /** The codec's number of answers at the last check, and the real time until which to wait. */
  #codecWait = { answered: -1, until: 0 };

  constructor(app: App, clock: VirtualClock) {
    this.app = app;
    this.#clock = clock;
  }

  /** Whether the clock is being advanced. */
  get moving(): boolean {
    return this.#openMoves > 0;
  }

  /** Number of handlers for which time stands still. */
  get active(): number {
    return this.app.ownWorkers.reduce((sum, { active }) => sum + active, 0);
  }

  /** Called when a task has changed in the store. Restarts the quiet period. */
  changed(): void {
    this.#changedAt = this.#clock.monotonic();
  }

  /** Moves time forward by `ms`, and lets everything happen that is due on the way. */
  async skip(ms: number): Promise<void> {
    await this.#exclusively(async () => {
      const end = this.#clock.now() + ms;
      while (await this.#settleBefore(end)) {
        if (await this.#isBusy()) await this.#advanceToNextTimer(end);
        else await this.#leap(await nextDue(this.app, this.#clock.now(), end), end);
      }
    });
  }

  /** Moves on until `promise` settles, by `ms` at most. Returns whether it has settled. */
  until(promise: Promise<unknown>, ms: number): Promise<boolean> {
    let settled = false;
    const settle = () => {
      settled = true;
    };
    promise.then(settle, settle);
    return this.#exclusively(async () => {
      const end = this.#clock.now() + ms;
      for (let leapMs = FIRST_LEAP_MS; (await this.#settleBefore(end)) && !settled;) {
        if (await this.#isBusy()) {
          await this.#advanceToNextTimer(end);
          continue;
        }
        const due = await nextDue(this.app, this.#clock.now(), end);
        await this.#leap(due, Math.min(end, this.#clock.now() + leapMs));
        leapMs = due === undefined ? 2 * leapMs : FIRST_LEAP_MS;
      }
      return settled;
    });
  }

  /** Stops the app's workers, between two moves. */
  stopWorkers(): Promise<void> {
    const stop = () => Promise.all(this.app.ownWorkers.map((worker) => worker.stop()));
    return this.#exclusively(() => this.#advanceUntilShutDown(stop()));
  }

  /** Ends all moves, and closes these apps. */
  async close(apps: readonly App[]): Promise<void> {
    this.#closing = true;
    await this.#lastMove;
    await this.#advanceUntilShutDown(Promise.all(apps.map((app) => app.close())));
  }

  /**
   * Fires timers until `shutdown` settles. Running handlers first get {@link CLOSING_MS} to end.
   */
  async #advanceUntilShutDown(shutdown: Promise<unknown>): Promise<void> {
    let closed = false;
    const closing = shutdown.finally(() => {
      closed = true;
    });
    closing.catch(() => {});
    const waitsUntil = systemClock.monotonic() + CLOSING_MS;
    for (await this.#clock.settle(); !closed; await this.#clock.settle()) {
      const next = this.#clock.untilNextTimer();
      const waits = this.#standsStill() && systemClock.monotonic() < waitsUntil;
      if (waits || next === undefined) await systemClock.sleep(1);
      else await this.#clock.advance(next);
    }
    await closing;
  }

  /** Runs `move` after all earlier moves have ended, so that two never overlap. */
  async #exclusively<T>(move: () => Promise<T>): Promise<T> {
    requireRealTimers();
    if (this.#closing) throw new StoreClosedError();
    this.#openMoves += 1;
    const moved = this.#lastMove.then(move).finally(() => {
      this.#openMoves -= 1;
    });
    this.#lastMove = moved.catch(() => {});
    return moved;
  }

  /** Lets everything happen that is due by now. Returns whether there is time left until `end`. */
  async #settleBefore(end: number): Promise<boolean> {
    do {
      await this.#clock.advance(0);
      for (let checks = 0; this.#standsStill() && !this.#closing; checks += 1) {
        // Most handlers end within a few turns of the event loop; others wait for real I/O.
        if (checks > 50) await systemClock.sleep(1);
        await this.#clock.settle();
      }
    } while (this.#clock.untilNextTimer() === 0);
    return this.#clock.now() < end && !this.#closing && !this.failures.isPending;
  }

  /** Whether time must stand still, because a handler or the codec may be waiting for real I/O. */
  #standsStill(): boolean {
    const { open, answered } = this.app.services.parts.coder.calls;
    if (open === 0) return this.active > 0;
    const now = systemClock.monotonic();
    if (answered !== this.#codecWait.answered)
      this.#codecWait = { answered, until: now + CODEC_MS };
    return this.active > 0 || now < this.#codecWait.until;
  }

  /** Whether more may happen soon, so that time must go from timer to timer instead of leaping. */
  async #isBusy(): Promise<boolean> {
    if (this.app.ownWorkers.some(({ running }) => running > 0)) return true;
    const quietMs = this.#clock.monotonic() - this.#changedAt;
    if (quietMs < QUIET_MS || quietMs > LONG_QUIET_MS) return quietMs < QUIET_MS;
    const queues = await listQueues(this.app.checkedStore, this.#clock.now());
    return queues.some(({ waitingSince }) => waitingSince);
  }

  #advanceToNextTimer(end: number): Promise<void> {
    const leftMs = end - this.#clock.now();
    return this.#clock.advance(Math.min(this.#clock.untilNextTimer() ?? leftMs, leftMs));
  }

  /** Leaps to `due`, or to `fallbackTime` if nothing is due. */
  async #leap(due: number | undefined, fallbackTime: number): Promise<void> {
    await this.#clock.leap((due ?? fallbackTime) - this.#clock.now());
    if (due !== undefined) this.changed();
  }
}

/**
 * Holds the error with which a replay of a workflow fails a test, until the test is told. The
 * workflow was paused, or its handler is not deterministic.
 */
class ReplayFailures {
  #pending: { readonly error: unknown } | undefined;
  #hasThrown = false;

  /** Whether an error has yet to be thrown. */
  get isPending(): boolean {
    return this.#pending !== undefined;
  }

  /** Keeps the first error until it is thrown. */
  add(error: unknown): void {
    this.#pending ??= { error };
  }

  /** Throws the pending error once, so that a test can expect it and continue. */
  throwPending(): void {
    const pending = this.#pending;
    if (!pending) return;
    this.#pending = undefined;
    this.#hasThrown = true;
    throw pending.error;
  }

  /** Called when a worker has stopped. A test that has seen its code fail is not told again. */
  workerStopped(): void {
    if (this.#hasThrown) this.#pending = undefined;
    this.#hasThrown = false;
  }
}

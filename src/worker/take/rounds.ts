/**
 * Follows a range in rounds, each of which reads it afresh and then watches it.
 *
 * A round ends after a while, because old etcd versions can lose a watch event, and its task must
 * not wait for ever; also when the history that its watch needs is gone.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import type { KeyRange } from "../../store/range.ts";
import { HistoryLostError } from "../../store/store-errors.ts";

const RETRY_MS = 500;

/** The rounds of one follower. */
export class Rounds {
  readonly #runtime: Runtime;
  readonly #range: KeyRange;
  readonly #ms: number;
  readonly #isIdle: () => boolean | Promise<boolean>;
  #round: AbortController | undefined;
  #retryDue = false;

  /** A round lasts one to two times `ms`, and longer while there is nothing to read (`isIdle`). */
  constructor(
    runtime: Runtime,
    range: KeyRange,
    ms: number,
    isIdle: () => boolean | Promise<boolean> = () => false,
  ) {
    this.#runtime = runtime;
    this.#range = range;
    this.#ms = ms;
    this.#isIdle = isIdle;
  }

  /** Runs one round, which is to end when its signal aborts. Throws what the store throws. */
  async next(signal: AbortSignal, follow: (ends: AbortSignal) => Promise<void>): Promise<void> {
    const { clock, random } = this.#runtime;
    const round = new AbortController();
    this.#round = round;
    const wait = () =>
      clock.after(this.#ms * (1 + random.next()), async () => {
        const isIdle = await Promise.resolve(this.#isIdle()).catch(() => false);
        if (isIdle && !round.signal.aborted) cancel = wait();
        else round.abort();
      });
    let cancel = wait();
    try {
      await follow(AbortSignal.any([signal, round.signal]));
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
      publish("etask:watch:relisted", { range: this.#range.start, reason: error.message });
    } finally {
      cancel();
      round.abort();
    }
  }

  /** Ends the current round. */
  end(): void {
    this.#round?.abort();
  }

  /** Calls `retry` a moment after `read` has failed, once for all reads that fail meanwhile. */
  retryAfter(read: Promise<unknown>, retry: () => void): void {
    read.catch(() => {
      if (this.#retryDue) return;
      this.#retryDue = true;
      this.#runtime.clock.after(RETRY_MS, () => {
        this.#retryDue = false;
        retry();
      });
    });
  }
}

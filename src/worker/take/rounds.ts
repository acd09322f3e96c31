/**
 * Follows a range in rounds, each of which opens a watch.
 *
 * A round ends when the history that its watch needs is gone. On a store whose watches can lose
 * events, such as etcd, it is also checked from time to time, so that no task waits for ever.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";

const RETRY_MS = 500;

/** The rounds of one follower. */
export class Rounds {
  readonly #runtime: Runtime;
  readonly #range: KeyRange;
  readonly #ms: number;
  readonly #mayGoOn: () => Promise<boolean>;
  #round: AbortController | undefined;
  #retryDue = false;

  /** A check comes after one to two times `ms`, and ends the round unless it `mayGoOn`. */
  constructor(
    runtime: Runtime,
    range: KeyRange,
    ms: number,
    mayGoOn: () => Promise<boolean> = async () => false,
  ) {
    this.#runtime = runtime;
    this.#range = range;
    this.#ms = ms;
    this.#mayGoOn = mayGoOn;
  }

  /** Runs one round, which is to end when its signal aborts. Throws what the store throws. */
  async next(
    store: Store,
    signal: AbortSignal,
    follow: (ends: AbortSignal) => Promise<void>,
  ): Promise<void> {
    const { clock, random } = this.#runtime;
    const round = new AbortController();
    this.#round = round;
    const wait = () =>
      clock.after(this.#ms * (1 + random.next()), async () => {
        const goesOn = await this.#mayGoOn().catch(() => false);
        if (goesOn && !round.signal.aborted) cancel = wait();
        else round.abort();
      });
    let cancel = store.hasLosslessWatches ? () => {} : wait();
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

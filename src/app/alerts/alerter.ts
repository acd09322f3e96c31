/**
 * The timer behind an app's `alerts` option. Every 10 s it runs a round (`rounds.ts`), in which the
 * processes of the app agree on one that checks the store for findings and posts them.
 *
 * This file also decides whether this process takes part in a round. It does if it runs a worker or
 * a Beat, or declares schedules. A process that only enqueues takes part for a minute after each
 * write, so that a queue without any worker is still reported.
 */

import { publish } from "../../base/events/events.ts";
import { outside } from "../../base/events/outside.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import { ObservedStore } from "../../store/observed-store.ts";
import type { Store } from "../../store/store.ts";
import { ROUND_MS } from "./alert-options.ts";
import { ALERT_ROUNDS } from "./on-demand.ts";
import type { AlertRounds, AlertRoundsDeps } from "./rounds.ts";

/** The first round is early, so that even a process that keeps crashing completes one. */
const FIRST_ROUND_MS = 2_000;
/**
 * A producer takes part in this many rounds after a write. That is long enough to take over from a
 * process that has died, and to post.
 */
const PRODUCER_ROUNDS = 6;

/** What an {@link Alerter} needs. */
export interface AlerterDeps extends Omit<AlertRoundsDeps, "signal"> {
  /** Whether a worker or a Beat runs in this process, or its app declares schedules. */
  readonly expectsWork: () => boolean;
}

/** Runs one app's alert rounds on a timer, which does not keep the process alive. */
export class Alerter implements AsyncDisposable {
  readonly #deps: AlerterDeps;
  readonly #ending = new AbortController();
  #rounds: AlertRounds | undefined;
  /** The number of rounds in which this process still takes part because of its last write. */
  #roundsLeft = 0;
  #cancelTimer: CancelTimer | undefined;

  constructor(deps: AlerterDeps) {
    this.#deps = deps;
    // `outside` keeps the timer from inheriting the async context of the app's creator.
    outside(() => this.#scheduleRound(FIRST_ROUND_MS));
  }

  /**
   * Loads the modules that posting needs now, because a later deploy may remove their files. Never
   * rejects: the next round loads them again, and reports a failure.
   */
  async prepare(): Promise<void> {
    const load = async () => {
      const { preparePosts } = ALERT_ROUNDS.loaded ?? (await ALERT_ROUNDS.load());
      await preparePosts(this.#deps.target);
    };
    await load().catch(() => {});
  }

  /** Wraps `store`, so that each write makes this process take part in the next rounds. */
  observing(store: Store): Store {
    return new ObservedStore(store, () => {
      this.#roundsLeft = PRODUCER_ROUNDS;
      return undefined;
    });
  }

  /** Stops, after a post that is under way has been recorded. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    this.#cancelTimer?.();
    await this.#rounds?.posted();
  }

  /** Schedules the next round, which schedules the one after it. */
  #scheduleRound(ms: number): void {
    this.#cancelTimer = this.#deps.clock.after(ms, async () => {
      await this.#round().catch((error) => publish("etask:loop:failed", { loop: "alerts", error }));
      if (!this.#ending.signal.aborted) this.#scheduleRound(ROUND_MS);
    });
  }

  async #round(): Promise<void> {
    const { signal } = this.#ending;
    const { AlertRounds } = ALERT_ROUNDS.loaded ?? (await ALERT_ROUNDS.load());
    if (signal.aborted) return;
    void this.prepare();
    const isWanted = this.#roundsLeft > 0 || this.#deps.expectsWork();
    this.#roundsLeft = Math.max(0, this.#roundsLeft - 1);
    this.#rounds ??= new AlertRounds({ ...this.#deps, signal });
    await this.#rounds.run(isWanted);
  }
}

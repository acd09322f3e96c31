/**
 * The timer behind an app's `alerts` option. Every 10 s it runs a round (`rounds.ts`), in which the
 * processes of the app agree on one that checks the store for findings and posts them.
 *
 * This file also decides whether this process takes part in a round. It does if it runs a worker or
 * a Beat, or declares schedules. A process that only enqueues takes part for a minute after each
 * write, so that a queue without any worker is still reported.
 */

import { within } from "../../base/async/within.ts";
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
/** How long the post before an exit may delay that exit. */
const EXIT_POST_MS = 15_000;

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
  /** Calls of `postBeforeExit` under way. A round that waited behind one would delay the exit. */
  #exitPosts = 0;
  /** Settles when all rounds have ended. They share a ledger, so they take turns. */
  #lastTurn: Promise<void> = Promise.resolve();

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

  /** Posts the failures that a process which exits now would leave unreported. Never rejects. */
  async postBeforeExit(): Promise<void> {
    const over = new AbortController();
    this.#exitPosts += 1;
    const posted = this.#inTurn((rounds) => rounds.runBeforeExit(over.signal));
    await within(posted, { ms: EXIT_POST_MS, clock: this.#deps.clock });
    this.#exitPosts -= 1;
    over.abort();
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
      if (this.#exitPosts === 0) await this.#inTurn((rounds) => this.#round(rounds));
      if (!this.#ending.signal.aborted) this.#scheduleRound(ROUND_MS);
    });
  }

  #round(rounds: AlertRounds): Promise<void> {
    void this.prepare();
    const isWanted = this.#roundsLeft > 0 || this.#deps.expectsWork();
    this.#roundsLeft = Math.max(0, this.#roundsLeft - 1);
    return rounds.run(isWanted);
  }

  /** Runs a round after the earlier ones, unless the app has closed. Logs its error. */
  #inTurn(round: (rounds: AlertRounds) => Promise<void>): Promise<void> {
    const { signal } = this.#ending;
    const run = async () => {
      const { AlertRounds } = ALERT_ROUNDS.loaded ?? (await ALERT_ROUNDS.load());
      if (signal.aborted) return;
      this.#rounds ??= new AlertRounds({ ...this.#deps, signal });
      await round(this.#rounds);
    };
    this.#lastTurn = this.#lastTurn
      .then(run)
      .catch((error) => publish("etask:loop:failed", { loop: "alerts", error }));
    return this.#lastTurn;
  }
}

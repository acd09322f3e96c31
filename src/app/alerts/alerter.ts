/** Starts the rounds of the alerts (`rounds.ts`), and decides whether this process takes part. */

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
/** A producer takes part for this many rounds after a write: enough to take over and to post. */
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
  #roundsLeft = 0;
  #cancel: CancelTimer | undefined;

  constructor(deps: AlerterDeps) {
    this.#deps = deps;
    outside(() => this.#roundAfter(FIRST_ROUND_MS));
  }

  /**
   * Loads all that a post needs, before a deploy can remove it. Never rejects: a round loads again,
   * and reports a failure.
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
    this.#cancel?.();
    await this.#rounds?.posted();
  }

  #roundAfter(ms: number): void {
    this.#cancel = this.#deps.clock.after(ms, async () => {
      await this.#round().catch((error) => publish("etask:loop:failed", { loop: "alerts", error }));
      if (!this.#ending.signal.aborted) this.#roundAfter(ROUND_MS);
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

/**
 * The workflow engine runs each `ctx.step` as a series of *tries*. It asks this class what follows
 * a failed try and whether the next may start, and tells it when the handler's timeout should
 * count. The answers come from the running attempt and its worker.
 */

import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { RetryRecord } from "../../task/records/records.ts";
import { pauseLimit } from "../take/limits/pause-limit.ts";
import type { HostPolicy } from "./engine/host.ts";
import { isExhausted, unlessInterrupted } from "./interrupted.ts";
import type { StepsOptions, StepsRun, StepsWorker } from "./steps-run.ts";

/** Applies a task's retry policy, limits and timeouts to the steps of one attempt. */
export class AttemptPolicy implements HostPolicy {
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  readonly #options: StepsOptions;
  #hasAllowedRetry = false;

  constructor(worker: StepsWorker, run: StepsRun, options: StepsOptions) {
    this.#deps = worker;
    this.#run = run;
    this.#options = options;
  }

  get timeout(): HostPolicy["timeout"] {
    return this.#run.timeout;
  }

  /**
   * Decides what follows a try without a result, such as a retry or a failure. `end` is what the
   * try has thrown, or the `snooze()` or `retryAt()` that it has returned.
   */
  async judge(
    end: unknown,
    tries: number,
    retry: RetryRecord | undefined,
    isUndo: boolean,
  ): Promise<Outcome> {
    await this.pausesLimit(end);
    const outcome = this.#options.verdict(end, tries, retry, isUndo);
    // `isExhausted`: the step has failed only because no try is left.
    return isExhausted(outcome) ? this.unlessInterrupted(outcome) : outcome;
  }

  /**
   * Requeues the task instead of failing it, if a signal such as SIGTERM may have caused the error.
   */
  async unlessInterrupted(outcome: Outcome): Promise<Outcome> {
    if (this.#run.aborted === "timeout") return outcome;
    return unlessInterrupted(this.#deps.interruption, outcome);
  }

  /**
   * Pauses the task's limit if the error says that a service wants a pause. Returns true if it did.
   */
  async pausesLimit(end: unknown): Promise<boolean> {
    const { spec } = this.#run;
    return spec?.limits ? pauseLimit(this.#deps.store, this.#deps.runtime, spec, end) : false;
  }

  /**
   * Whether a step may be retried now. `isSameAttempt`: its last try failed in this attempt.
   *
   * A task's limits are checked only when a worker takes it. So under any limit, a retry has to
   * wait for a new attempt. Under a rate limit (`starts`), each attempt pays for only one retry.
   */
  claimTry(isSameAttempt: boolean): boolean {
    const { limits = [] } = this.#run.spec ?? {};
    if (isSameAttempt) return limits.length === 0 && this.#run.aborted === undefined;
    const mayTry = !this.#hasAllowedRetry || !limits.some(({ kind }) => kind === "starts");
    this.#hasAllowedRetry = true;
    return mayTry;
  }

  /** Called when a step has exceeded the task's timeout. */
  timedOut(): void {
    this.#run.timedOut();
  }

  /** Called with `true` when the handler runs its own code, so that its timeout counts. */
  runs(ownCode: boolean): void {
    this.#run.runs(ownCode);
  }
}

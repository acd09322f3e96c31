/**
 * Tells the workflow engine what follows a failed try of a `ctx.step`, and whether the next try may
 * start. The answers come from the running attempt and its worker.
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

  /** `end` is what a try has thrown, or the `retryAt()` that it has returned. */
  async judge(
    end: unknown,
    tries: number,
    retry: RetryRecord | undefined,
    isUndo: boolean,
  ): Promise<Outcome> {
    await this.pauseLimitFor(end);
    const outcome = this.#options.verdict(end, tries, retry, isUndo);
    return isExhausted(outcome) ? this.unlessInterrupted(outcome) : outcome;
  }

  /** Requeues the task instead of failing it, if SIGTERM or the like may have caused the error. */
  async unlessInterrupted(outcome: Outcome): Promise<Outcome> {
    if (this.#run.aborted === "timeout") return outcome;
    return unlessInterrupted(this.#deps.interruption, outcome);
  }

  /** Pauses the task's limit if the error asks for that. Returns whether it did. */
  async pauseLimitFor(end: unknown): Promise<boolean> {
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

  onStepTimeout(): void {
    this.#run.onStepTimeout();
  }

  setHandlerRunning(ownCode: boolean): void {
    this.#run.setHandlerRunning(ownCode);
  }
}

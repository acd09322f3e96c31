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
  #hasClaimedTry = false;

  constructor(worker: StepsWorker, run: StepsRun, options: StepsOptions) {
    this.#deps = worker;
    this.#run = run;
    this.#options = options;
  }

  get timeout(): HostPolicy["timeout"] {
    return this.#run.timeout;
  }

  async judge(
    end: unknown,
    tries: number,
    retry: RetryRecord | undefined,
    isUndo: boolean,
  ): Promise<Outcome> {
    await this.pausesLimit(end);
    const outcome = this.#options.verdict(end, tries, retry, isUndo);
    return isExhausted(outcome) ? this.unlessInterrupted(outcome) : outcome;
  }

  /** Replaces a failure that a stop signal may have caused by a requeue. */
  async unlessInterrupted(outcome: Outcome): Promise<Outcome> {
    if (this.#run.aborted === "timeout") return outcome;
    return unlessInterrupted(this.#deps.interruption, outcome);
  }

  /** Pauses the limit of the task if an error asks for it. Returns true if it did. */
  async pausesLimit(end: unknown): Promise<boolean> {
    const { spec } = this.#run;
    return spec?.limits ? pauseLimit(this.#deps.store, this.#deps.runtime, spec, end) : false;
  }

  /** Taking a task checks its limits, so under a limit each further try needs a take of its own. */
  claimTry(isSameAttempt: boolean): boolean {
    const { limits = [] } = this.#run.spec ?? {};
    if (isSameAttempt) return limits.length === 0 && this.#run.aborted === undefined;
    const mayTry = !this.#hasClaimedTry || !limits.some(({ kind }) => kind === "starts");
    this.#hasClaimedTry = true;
    return mayTry;
  }

  timedOut(): void {
    this.#run.timedOut();
  }

  runs(ownCode: boolean): void {
    this.#run.runs(ownCode);
  }
}

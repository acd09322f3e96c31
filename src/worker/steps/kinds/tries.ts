/**
 * Runs a step's user code with its own retries and time limits. That code is the function of a
 * `ctx.step`, or the iterable from which a `ctx.map` reads its inputs. A try is one call of it.
 *
 * If a try fails and the retry policy allows another, the failure is recorded and the step becomes
 * `paused`. The engine starts it again when the pause is over. A step becomes `deferred` if only
 * another attempt of the workflow may continue it, as when the worker is stopping.
 */

import { AsyncResource } from "node:async_hooks";
import { publish } from "../../../base/events/events.ts";
import type { CancelTimer } from "../../../base/time/clock.ts";
import { AttemptAbort } from "../../../task/attempts/attempt-abort.ts";
import { isSnooze, thrownDirectiveText } from "../../../task/define/outcome.ts";
import type { AbortReason, TaskFailure } from "../../../task/failure.ts";
import { failureSummary, TimeoutError } from "../../../task/failure.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { RetryRecord, TimeoutRecord } from "../../../task/records/records.ts";
import { isUndoKey } from "../../../task/steps/forgotten-steps.ts";
import type { FailedTry, StepRecord } from "../../../task/steps/step-record.ts";
import { failedTriesIn, withFailedTry } from "../../../task/steps/step-tries.ts";
import type { StepFields } from "../engine/journal.ts";
import { type RunningTry, runIn, type Scope } from "../engine/scope.ts";
import type { Step } from "../engine/step.ts";
import type { StepState } from "../engine/step-state.ts";

/** How long a function whose scope is closed may continue before the workflow stops waiting. */
const GRACE_MS = 10_000;

/** One call of user code. */
class Try implements RunningTry {
  readonly step: string;
  readonly key: string;
  readonly attempt: number;
  readonly retries: number;
  readonly isSource: boolean;
  readonly isUndo: boolean;
  /** The code has returned or thrown. */
  isOver = false;
  /** The workflow has stopped waiting for the code, which has ended or was abandoned. */
  hasEnded = false;
  hasPaused = false;
  /** Rejects, without a reason, to stop waiting for code that ignores its abort signal. */
  readonly abandoned = Promise.withResolvers<never>();
  readonly timers: CancelTimer[] = [];
  readonly abortState = new AttemptAbort();
  #context: AsyncResource | undefined;

  constructor({ name, key, kind, fields }: Step, attempt: number) {
    this.step = name;
    this.key = key;
    this.attempt = attempt;
    this.retries = (fields.retried ?? 0) + attempt - 1;
    this.isSource = kind === "tasks";
    this.isUndo = isUndoKey(key);
  }

  get signal(): AbortSignal {
    return this.abortState.signal;
  }

  run<Out>(scope: Scope, work: (call: RunningTry) => Out): Out {
    return runIn({ scope, call: this }, () => {
      this.#context = new AsyncResource("etask.try");
      return work(this);
    });
  }

  within(action: () => void): void {
    if (this.#context) this.#context.runInAsyncScope(action);
    else action();
  }

  /** Abort listeners run in the context of whoever aborts, and must see this try's `ctx.signal`. */
  abort(reason: AbortReason): void {
    this.within(() => this.abortState.abort(reason));
  }
}

/** The tries of one step. */
export class StepTries {
  failedCount = 0;
  /** The step's own options, which replace those of the task. */
  retry: RetryRecord | undefined;
  timeout: TimeoutRecord | undefined;
  /** If the last try has failed: in which call of the handler. */
  lastFailedIn: "this call" | "an earlier call" | undefined;
  /** The fields about earlier tries that every new record of the step must carry on. */
  pastFields: Pick<StepRecord, "firstAt" | "failedTries" | "cutOffs"> = {};
  readonly #step: Step;
  #running: Try | undefined;

  constructor(step: Step) {
    this.#step = step;
  }

  /** Aborts the running try. A cancel spares an undo, unless it skips undos or the attempt ends. */
  abort(reason: AbortReason): void {
    const { host, isClosed } = this.#step.engine;
    if (this.#running?.isUndo && reason === "cancelled" && !isClosed && !host.skipsUndos) return;
    this.#running?.abort(reason);
  }

  /** Aborts the running try, and stops waiting for it after a grace period. */
  stop(): void {
    const call = this.#running;
    const abandon = () => {
      call?.abort("cancelled");
      call?.abandoned.reject(undefined);
    };
    this.abort("cancelled");
    call?.timers.push(this.#step.engine.host.runtime.clock.after(GRACE_MS, abandon));
  }

  /** Continues from the step's record, if any. Returns the state that the step should get. */
  restore(record: StepRecord | undefined): StepState {
    if (!record) return { is: "ready" };
    const { done, tries = 0, until, failure, cutOffs, at } = record;
    const isAfterRetry = generationOf(record) !== this.#step.engine.journal.generation;
    const failedTries = record.kind === "function" ? failedTriesIn(record) : [];
    const firstAt = record.firstAt ?? failedTries[0]?.since;
    if (firstAt !== undefined) this.pastFields = { firstAt, failedTries };
    // A manual retry begins with the first try again.
    if (done || (tries > 0 && isAfterRetry)) return { is: "ready" };
    this.failedCount = tries;
    if (cutOffs && !isAfterRetry) this.pastFields = { ...this.pastFields, cutOffs };
    // A pause after a failure has `failure` and `until`, and a snooze has only `until`. A record
    // with neither was written during a try, which followed a failure if `tries` counts any.
    const hasFailed = failure || (tries > 0 && until === undefined);
    if (hasFailed) this.lastFailedIn = "an earlier call";
    if (!hasFailed && until === undefined) return { is: "ready" };
    const failing = failure && { tries, at, error: failure };
    return { is: "paused", until: until ?? 0, failing, isResumed: true };
  }

  /** Asks the task's limits for the next try in this attempt. Returns whether they allow it. */
  claimNext(): boolean {
    const { policy } = this.#step.engine.host;
    return !this.lastFailedIn || policy.claimTry(this.lastFailedIn === "this call");
  }

  /**
   * Makes one try. Returns its value, or its error if the failure is final. Returns `undefined` if
   * it has made the step `paused` or `deferred`. `pauseFields` adds to the record of a pause.
   */
  async runNext<Out>(
    work: (call: RunningTry) => Promise<Out>,
    pauseFields?: () => Partial<StepFields>,
  ): Promise<{ readonly value: Out } | { readonly error: TaskFailure } | undefined> {
    const { engine, name } = this.#step;
    const { host } = engine;
    const call = new Try(this.#step, this.failedCount + 1);
    this.lastFailedIn = undefined;
    // Retracts what an earlier try has written to the task's streams.
    host.streams?.onStepTry(call.key);
    const since = host.runtime.clock.now();
    let thrown: unknown;
    try {
      return { value: await this.#callWithTimeLimits(call, work) };
    } catch (error) {
      thrown = isSnooze(error) ? new Error(thrownDirectiveText(error)) : error;
    }
    const aborted = call.abortState.reason;
    const isStoppedByWorker = aborted === "preempted" || aborted === "shutdown";
    if (isStoppedByWorker && !call.isUndo) engine.loop.hasCutOffFunction = true;
    // A try that was aborted from outside, not by its time limit, does not count as failed.
    if (engine.isClosed || (aborted !== undefined && aborted !== "timeout")) return this.#defer();
    // Nor does one that has paused the workflow: its recorded failure would outlast the deploy.
    if (call.hasPaused) return this.#defer();
    if (aborted === "timeout") thrown = this.#timeoutError(thrown);
    const outcome = await host.policy.judge(thrown, call.attempt, this.retry, call.isUndo);
    const tries = call.attempt;
    this.failedCount = tries;
    const at = host.runtime.clock.now();
    if (outcome.kind === "failed") {
      this.#addFailedTry({ since, at, error: outcome.error });
      return { error: outcome.error };
    }
    if (outcome.kind !== "retry" || engine.isClosed) return this.#defer();
    // Retract this try's output now, rather than after the pause.
    host.streams?.onStepTry(call.key);
    const { delayMs, error } = outcome;
    const failure = failureSummary(error);
    const until = at + delayMs;
    this.#addFailedTry({ since, at, until, error });
    await this.#step.save({ ...pauseFields?.(), ...this.pastFields, tries, until, failure });
    const about = { id: host.attempt.id, name: host.spec.name, step: name };
    publish("etask:task:step-retry", { ...about, attempt: tries, delayMs, failure: error });
    this.lastFailedIn = "this call";
    this.#step.state = { is: "paused", until, failing: { tries, at, error: failure } };
    return undefined;
  }

  #defer(): undefined {
    this.#step.state = { is: "deferred" };
  }

  #addFailedTry(failed: Omit<FailedTry, "attempt">): void {
    if (this.#step.kind !== "function") return;
    const { firstAt = failed.since, failedTries: earlier = [] } = this.pastFields;
    this.pastFields = { ...this.pastFields, firstAt, failedTries: withFailedTry(earlier, failed) };
  }

  /** The soft limit aborts the try. The hard one also abandons it. */
  async #callWithTimeLimits<Out>(call: Try, work: (call: RunningTry) => Promise<Out>) {
    const { host, loop } = this.#step.engine;
    const { softMs, hardMs } = this.timeout ?? host.policy.timeout ?? {};
    const onSoftLimit = () => {
      call.abort("timeout");
      if (!this.timeout) host.policy.onStepTimeout();
    };
    const onHardLimit = () => {
      onSoftLimit();
      call.abandoned.reject(undefined);
    };
    if (softMs !== undefined) call.timers.push(host.runtime.clock.after(softMs, onSoftLimit));
    if (hardMs !== undefined) call.timers.push(host.runtime.clock.after(hardMs, onHardLimit));
    this.#running = call;
    const running = call.run(this.#step.scope, work).finally(() => {
      call.isOver = true;
    });
    try {
      return await Promise.race([running, call.abandoned.promise]);
    } finally {
      for (const cancel of call.timers) cancel();
      this.#running = undefined;
      call.hasEnded = true;
      if (!call.isOver) loop.trackTimedOut(running);
    }
  }

  #timeoutError(cause: unknown): TimeoutError {
    const { softMs, hardMs } = this.timeout ?? this.#step.engine.host.policy.timeout ?? {};
    const message = `The step ${this.#step.name} took longer than ${softMs ?? hardMs} ms.`;
    return new TimeoutError(message, cause === undefined ? {} : { cause });
  }
}

/** The pause before checking again on something that a step has awaited for `waitedMs`. */
export function checkAgainMs(waitedMs: number): number {
  return Math.min(Math.max(50, Math.ceil(waitedMs / 2)), 10_000);
}

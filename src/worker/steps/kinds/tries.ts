/**
 * Runs a step's user code with retries and time limits (rule 5). That code is the function of a
 * `ctx.step`, or the iterable from which a `ctx.map` reads its inputs (its "source").
 *
 * A "try" is one call of the code. The step calls `once` for each try. If the try fails and the
 * retry policy allows another, `once` records the failure and makes the step `paused`. The engine
 * starts the step again when the pause is over. A step becomes `deferred` if only another attempt
 * of the workflow may continue it, as when the worker is stopping. The numbered rules are in
 * `worker/steps/engine/README.md`.
 */

import { AsyncResource } from "node:async_hooks";
import { createDeferred } from "../../../base/async/deferred.ts";
import { publish } from "../../../base/events/events.ts";
import type { CancelTimer } from "../../../base/time/clock.ts";
import { AttemptAbort } from "../../../task/attempts/attempt-abort.ts";
import { isSnooze, thrownDirectiveText } from "../../../task/define/outcome.ts";
import {
  type AbortReason,
  failureSummary,
  type TaskFailure,
  TimeoutError,
} from "../../../task/failure.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { RetryRecord, TimeoutRecord } from "../../../task/records/records.ts";
import { isUndoKey } from "../../../task/steps/forgotten-steps.ts";
import type { FailedTry, StepRecord } from "../../../task/steps/step-record.ts";
import { failedTriesIn, withFailedTry } from "../../../task/steps/step-tries.ts";
import type { StepFacts } from "../engine/journal.ts";
import { type RunningTry, runIn, type Scope, useContexts } from "../engine/scope.ts";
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
  /** The code has returned. `hasEnded` is also true if the workflow has stopped waiting for it. */
  isOver = false;
  hasEnded = false;
  /** Rejects, with this object, when the workflow stops waiting for the call. */
  readonly cutOff = createDeferred<never>();
  readonly timers: CancelTimer[] = [];
  readonly #abort = new AttemptAbort();
  #context: AsyncResource | undefined;

  constructor({ name, key, kind, facts }: Step, attempt: number) {
    this.step = name;
    this.key = key;
    this.attempt = attempt;
    this.retries = (facts.retried ?? 0) + attempt - 1;
    this.isSource = kind === "tasks";
    this.isUndo = isUndoKey(key);
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  get aborted(): AbortReason | undefined {
    return this.#abort.reason;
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

  /**
   * Aborts within the try's async context. Abort listeners run in the context of whoever aborts,
   * and `ctx.signal` must be this try's signal there too.
   */
  abort(reason: AbortReason): void {
    this.within(() => this.#abort.abort(reason));
  }
}

/** The tries of a step that runs user code in this process (rule 5). */
export class Tries {
  /** How many tries have failed. */
  count = 0;
  /** The step's own options, which replace those of the task. */
  retry: RetryRecord | undefined;
  timeout: TimeoutRecord | undefined;
  /** Set if the last try has failed: in this call of the handler, or in an earlier one. */
  failed: "in this call" | "earlier" | undefined;
  /** The fields about earlier tries that every new record of the step must carry on. */
  past: Pick<StepRecord, "firstAt" | "failedTries" | "cutOffs"> = {};
  readonly #step: Step;
  #try: Try | undefined;

  constructor(step: Step) {
    this.#step = step;
  }

  /**
   * Tells the running try to stop. A cancel does not stop an undo (rule 11), unless the attempt has
   * ended or the cancel skips undos.
   */
  abort(reason: AbortReason): void {
    const { host, isClosed } = this.#step.engine;
    if (this.#try?.isUndo && reason === "cancelled" && !isClosed && !host.skipsUndos) return;
    this.#try?.abort(reason);
  }

  /** Aborts the running try, and stops waiting for it after a grace period. */
  stop(): void {
    const call = this.#try;
    const cutOff = () => {
      call?.abort("cancelled");
      call?.cutOff.reject(call);
    };
    this.abort("cancelled");
    call?.timers.push(this.#step.engine.host.runtime.clock.after(GRACE_MS, cutOff));
  }

  /** Restores the count of tries from the step's record, if any, and returns the step's state. */
  resumed(record: StepRecord | undefined): StepState {
    // The generation grows with each manual retry of the workflow.
    const isCurrent = generationOf(record) === this.#step.engine.journal.generation;
    const failedTries = record?.kind === "function" ? failedTriesIn(record) : [];
    const firstAt = record?.firstAt ?? failedTries[0]?.since;
    if (firstAt !== undefined) this.past = { firstAt, failedTries };
    // A manual retry begins with the first try.
    if (!record || record.done || (record.tries && !isCurrent)) return { is: "ready" };
    this.count = record.tries ?? 0;
    if (record.cutOffs && isCurrent) this.past = { ...this.past, cutOffs: record.cutOffs };
    if (record.failure || (this.count > 0 && record.until === undefined)) this.failed = "earlier";
    const isPaused = this.failed || record.until !== undefined;
    const failing = record.failure && { tries: this.count, at: record.at, error: record.failure };
    if (!isPaused) return { is: "ready" };
    return { is: "paused", until: record.until ?? 0, failing, isResumed: true };
  }

  /** Whether the task's limits allow the next try in this attempt. */
  claim(): boolean {
    return !this.failed || this.#step.engine.host.policy.claimTry(this.failed === "in this call");
  }

  /**
   * Makes one try. Returns its value, or its error if the failure is final. Returns `undefined` if
   * the step will be tried again, or no longer matters. `facts` returns further fields for the
   * record that is written before a pause.
   */
  async once<Out>(
    work: (call: RunningTry) => Promise<Out>,
    facts: () => Partial<StepFacts>,
  ): Promise<{ readonly value: Out } | { readonly error: TaskFailure } | undefined> {
    const { host } = this.#step.engine;
    const call = new Try(this.#step, this.count + 1);
    this.failed = undefined;
    host.streams?.repeats(call.key);
    const since = host.runtime.clock.now();
    let thrown: unknown;
    try {
      return { value: await this.#call(call, work) };
    } catch (error) {
      thrown = isSnooze(error) ? new Error(thrownDirectiveText(error)) : error;
    }
    const abortReason = call.aborted;
    const isCutOff = !call.isUndo && (abortReason === "preempted" || abortReason === "shutdown");
    if (isCutOff) this.#step.engine.loop.hasCutOffFunction = true;
    // A try that was aborted from outside, not by its time limit, does not count as failed.
    if (this.#step.engine.isClosed || (abortReason !== undefined && abortReason !== "timeout")) {
      this.#step.state = { is: "deferred" };
      return undefined;
    }
    const end =
      abortReason === "timeout" ? this.#timeoutError(thrown === call ? undefined : thrown) : thrown;
    const outcome = await host.policy.judge(end, call.attempt, this.retry, call.isUndo);
    this.count = call.attempt;
    const at = host.runtime.clock.now();
    if (outcome.kind === "failed") {
      this.#rememberFailure({ since, at, error: outcome.error });
      return { error: outcome.error };
    }
    if (outcome.kind !== "retry" || this.#step.engine.isClosed) {
      this.#step.state = { is: "deferred" };
      return undefined;
    }
    host.streams?.repeats(call.key);
    const { delayMs, error } = outcome;
    const failing = { tries: this.count, at, error: failureSummary(error) };
    const until = failing.at + delayMs;
    this.#rememberFailure({ since, at, until, error });
    const pause = { tries: this.count, until, failure: failing.error };
    await this.#step.save({ ...facts(), ...this.past, ...pause });
    const about = { id: host.attempt.id, name: host.spec.name, step: this.#step.name };
    publish("etask:task:step-retry", { ...about, attempt: this.count, delayMs, failure: error });
    this.failed = "in this call";
    this.#step.state = { is: "paused", until, failing };
    return undefined;
  }

  /** Adds a failed try to those that the step's record lists. */
  #rememberFailure(failed: Omit<FailedTry, "attempt">): void {
    if (this.#step.kind !== "function") return;
    const { firstAt = failed.since, failedTries = [] } = this.past;
    this.past = { ...this.past, firstAt, failedTries: withFailedTry(failedTries, failed) };
  }

  /**
   * Calls `work` under its time limits. The soft one aborts it; the hard one also stops waiting.
   */
  async #call<Out>(call: Try, work: (call: RunningTry) => Promise<Out>): Promise<Out> {
    const { host } = this.#step.engine;
    const { softMs, hardMs } = this.timeout ?? host.policy.timeout ?? {};
    const startTimer = (ms: number | undefined, isHard: boolean) => {
      const exceed = () => {
        call.abort("timeout");
        if (!this.timeout) host.policy.timedOut();
        if (isHard) call.cutOff.reject(call);
      };
      if (ms !== undefined) call.timers.push(host.runtime.clock.after(ms, exceed));
    };
    startTimer(softMs, false);
    startTimer(hardMs, true);
    this.#try = call;
    const release = useContexts();
    const running = call.run(this.#step.scope, work).finally(() => {
      call.isOver = true;
      release();
    });
    try {
      return await Promise.race([running, call.cutOff.promise]);
    } finally {
      for (const cancel of call.timers) cancel();
      this.#try = undefined;
      call.hasEnded = true;
      if (!call.isOver) this.#step.engine.loop.trackTimedOut(running);
    }
  }

  #timeoutError(cause: unknown): TimeoutError {
    const { softMs, hardMs } = this.timeout ?? this.#step.engine.host.policy.timeout ?? {};
    const message = `The step ${this.#step.name} took longer than ${softMs ?? hardMs} ms.`;
    return new TimeoutError(message, cause === undefined ? {} : { cause });
  }
}

/** What functions and the sources of maps share: tries, with a retry policy and time limits. */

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
  isOver = false;
  hasEnded = false;
  /** Rejects when the workflow stops waiting for the call. */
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

  /** Listeners run in the context of whoever aborts, and `ctx.signal` depends on the context. */
  abort(reason: AbortReason): void {
    this.within(() => this.#abort.abort(reason));
  }
}

/** The tries of a step that runs user code in this process (rule 5). */
export class Tries {
  /** How often it has failed. */
  count = 0;
  /** The step's own options, which replace those of the task. */
  retry: RetryRecord | undefined;
  timeout: TimeoutRecord | undefined;
  /** Whether its last try has failed, and in which call of the handler. */
  failed: "in this call" | "earlier" | undefined;
  /** What its next record must keep of the calls so far. */
  past: Pick<StepRecord, "firstAt" | "failedTries" | "cutOffs"> = {};
  readonly #step: Step;
  #try: Try | undefined;

  constructor(step: Step) {
    this.#step = step;
  }

  /** Tells the running try to stop. A cancel stops an undo only by ending the attempt (rule 11). */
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

  /** The state in which it continues after a record that has no result. */
  resumed(record: StepRecord | undefined): StepState {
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
   * Makes one try. Returns its value, or its last failure. Returns `undefined` if it will be tried
   * again, or no longer matters; then `facts` are recorded with the pause.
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
    const why = call.aborted;
    const isCutOff = !call.isUndo && (why === "preempted" || why === "shutdown");
    if (isCutOff) this.#step.engine.loop.hasCutOffFunction = true;
    if (this.#step.engine.isClosed || (why !== undefined && why !== "timeout")) {
      this.#step.state = { is: "deferred" };
      return undefined;
    }
    const end =
      why === "timeout" ? this.#timeoutError(thrown === call ? undefined : thrown) : thrown;
    const outcome = await host.policy.judge(end, call.attempt, this.retry, call.isUndo);
    this.count = call.attempt;
    const at = host.runtime.clock.now();
    if (outcome.kind === "failed") {
      this.#keep({ since, at, error: outcome.error });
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
    this.#keep({ since, at, until, error });
    const pause = { tries: this.count, until, failure: failing.error };
    await this.#step.save({ ...facts(), ...this.past, ...pause });
    const about = { id: host.attempt.id, name: host.spec.name, step: this.#step.name };
    publish("etask:task:step-retry", { ...about, attempt: this.count, delayMs, failure: error });
    this.failed = "in this call";
    this.#step.state = { is: "paused", until, failing };
    return undefined;
  }

  #keep(failed: Omit<FailedTry, "attempt">): void {
    if (this.#step.kind !== "function") return;
    const { firstAt = failed.since, failedTries = [] } = this.past;
    this.past = { ...this.past, firstAt, failedTries: withFailedTry(failedTries, failed) };
  }

  async #call<Out>(call: Try, work: (call: RunningTry) => Promise<Out>): Promise<Out> {
    const { host } = this.#step.engine;
    const { softMs, hardMs } = this.timeout ?? host.policy.timeout ?? {};
    const limit = (ms: number | undefined, isHard: boolean) => {
      const exceed = () => {
        call.abort("timeout");
        if (!this.timeout) host.policy.timedOut();
        if (isHard) call.cutOff.reject(call);
      };
      if (ms !== undefined) call.timers.push(host.runtime.clock.after(ms, exceed));
    };
    limit(softMs, false);
    limit(hardMs, true);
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

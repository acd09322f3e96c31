/** What functions and the sources of maps share: tries, with a retry policy and time limits. */
import type { CancelTimer } from "../../../base/clock.ts";
import { createDeferred } from "../../../base/deferred.ts";
import { publish } from "../../../base/events.ts";
import { AttemptAbort } from "../../../task/attempt-abort.ts";
import {
  type AbortReason,
  briefFailure,
  type TaskFailure,
  TimeoutError,
} from "../../../task/failure.ts";
import type { RetryRecord, TimeoutRecord } from "../../../task/records.ts";
import type { StepRecord } from "../../../task/step-record.ts";
import type { StepFacts } from "../engine/journal.ts";
import { type Call, runIn, useContexts } from "../engine/scope.ts";
import { Step, type StepState } from "../engine/step.ts";

/** How long a function whose scope is closed may continue before the workflow stops waiting. */
const GRACE_MS = 10_000;

/** One call of user code. */
class Try implements Call {
  readonly step: string;
  readonly attempt: number;
  readonly isSource: boolean;
  isOver = false;
  readonly abort = new AttemptAbort();
  /** Rejects when the workflow stops waiting for the call. */
  readonly cutOff = createDeferred<never>();
  readonly timers: CancelTimer[] = [];

  constructor(step: string, attempt: number, isSource: boolean) {
    this.step = step;
    this.attempt = attempt;
    this.isSource = isSource;
  }

  get signal(): AbortSignal {
    return this.abort.signal;
  }
}

/** A step that runs user code in this process, and tries it again after a failure (rule 5). */
export abstract class RetriedStep extends Step {
  /** How often it has failed. */
  protected tries = 0;
  /** Replace those of the task. */
  protected retry: RetryRecord | undefined;
  protected timeout: TimeoutRecord | undefined;
  /** Whether its last try has failed, and in which call of the handler. */
  protected failed: "in this call" | "earlier" | undefined;
  #try: Try | undefined;

  override abort(reason: AbortReason): void {
    this.#try?.abort.abort(reason);
  }

  override stop(): void {
    const call = this.#try;
    call?.abort.abort("cancelled");
    call?.timers.push(this.engine.host.world.clock.after(GRACE_MS, () => call.cutOff.reject(call)));
  }

  /** The state in which it continues after a record that has no result. */
  protected resumed(record: StepRecord | undefined): StepState {
    const isCurrent = (record?.generation ?? 1) === this.engine.journal.generation;
    // A manual retry begins with the first try.
    if (!record || record.done || (record.tries && !isCurrent)) return { is: "ready" };
    this.tries = record.tries ?? 0;
    if (record.failure || (this.tries > 0 && record.until === undefined)) this.failed = "earlier";
    const isPaused = this.failed || record.until !== undefined;
    return isPaused ? { is: "paused", until: record.until ?? 0 } : { is: "ready" };
  }

  /** Whether the task's limits allow the next try in this attempt. */
  protected claimTry(): boolean {
    return !this.failed || this.engine.host.claimTry(this.failed === "in this call");
  }

  /**
   * Makes one try. Returns its value, or its last failure. Returns `undefined` if it will be tried
   * again, or no longer matters; then `facts` are recorded with the pause.
   */
  protected async tryOnce<Out>(
    work: (call: Call) => Promise<Out>,
    facts: () => Partial<StepFacts>,
  ): Promise<{ readonly value: Out } | { readonly error: TaskFailure } | undefined> {
    const { host } = this.engine;
    const call = new Try(this.name, this.tries + 1, this.kind === "tasks");
    this.failed = undefined;
    let thrown: unknown;
    try {
      return { value: await this.#call(call, work) };
    } catch (error) {
      thrown = error;
    }
    const why = call.abort.reason;
    if (this.engine.isClosed || (why !== undefined && why !== "timeout")) {
      this.state = { is: "deferred" };
      return undefined;
    }
    const end =
      why === "timeout" ? this.#timeoutError(thrown === call ? undefined : thrown) : thrown;
    const outcome = await host.judge(end, call.attempt, this.retry);
    this.tries = call.attempt;
    if (outcome.kind === "failed") return { error: outcome.error };
    if (outcome.kind !== "retry" || this.engine.isClosed) {
      this.state = { is: "deferred" };
      return undefined;
    }
    const { delayMs, error } = outcome;
    const until = host.world.clock.now() + delayMs;
    await this.save({ ...facts(), tries: this.tries, until, failure: briefFailure(error) });
    const about = { id: host.attempt.id, name: host.spec.name, step: this.name };
    publish("etask:task:step-retry", { ...about, attempt: this.tries, delayMs, failure: error });
    this.failed = "in this call";
    this.state = { is: "paused", until };
    return undefined;
  }

  async #call<Out>(call: Try, work: (call: Call) => Promise<Out>): Promise<Out> {
    const { host } = this.engine;
    const { softMs, hardMs } = this.timeout ?? host.timeout ?? {};
    const limit = (ms: number | undefined, isHard: boolean) => {
      const exceed = () => {
        call.abort.abort("timeout");
        if (!this.timeout) host.timedOut();
        if (isHard) call.cutOff.reject(call);
      };
      if (ms !== undefined) call.timers.push(host.world.clock.after(ms, exceed));
    };
    limit(softMs, false);
    limit(hardMs, true);
    this.#try = call;
    const release = useContexts();
    const running = runIn({ scope: this.scope, call }, () => work(call)).finally(() => {
      call.isOver = true;
      release();
    });
    try {
      return await Promise.race([running, call.cutOff.promise]);
    } finally {
      for (const cancel of call.timers) cancel();
      this.#try = undefined;
      if (!call.isOver) this.engine.lingers(running);
    }
  }

  #timeoutError(cause: unknown): TimeoutError {
    const { softMs, hardMs } = this.timeout ?? this.engine.host.timeout ?? {};
    const message = `The step ${this.name} took longer than ${softMs ?? hardMs} ms.`;
    return new TimeoutError(message, cause === undefined ? {} : { cause });
  }
}

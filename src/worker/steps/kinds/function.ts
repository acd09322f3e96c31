/** `ctx.step`: a function that runs in this process, and whose result is recorded. */
import { AsyncResource } from "node:async_hooks";
import { copyJson } from "../../../base/json.ts";
import { isRetryAt, isSnooze, type Snooze } from "../../../task/outcome.ts";
import { resolveStoredRetry } from "../../../task/retry-policy.ts";
import { idOfFunction } from "../../../task/step-names.ts";
import type { Remembered } from "../../../task/step-record.ts";
import { type StepContext, StepFailedError, type StepOptions } from "../../../task/steps.ts";
import { resultOf } from "../../../task/task-payloads.ts";
import { resolveTimeout } from "../../../task/timeout.ts";
import type { Call } from "../engine/scope.ts";
import type { StepSeed } from "../engine/step.ts";
import { RetriedStep } from "./tries.ts";

type Work = (step: StepContext) => unknown;

/** A step that is a function. */
export class FunctionStep extends RetriedStep {
  readonly kind = "function";
  readonly #work: Work;
  /** The async context in which the handler requested it, so that traces work. */
  readonly #around: AsyncResource | undefined;

  constructor(seed: StepSeed, work: Work, { retry, timeout }: StepOptions) {
    super(seed);
    const { stored, engine, key } = seed;
    const { done, error, generation = 1 } = stored?.record ?? {};
    this.#work = work;
    if (stored && done && !(error && engine.journal.retry?.forgets(key, generation))) {
      this.#end(stored);
      return;
    }
    this.retry = retry && resolveStoredRetry(retry);
    this.timeout = timeout === undefined ? undefined : resolveTimeout(timeout);
    this.#around = new AsyncResource("etask.step");
    this.state = this.resumed(stored?.record);
  }

  override start(): void {
    const mayTry = this.claimTry();
    this.state = { is: mayTry ? "working" : "deferred" };
    if (mayTry) this.#around?.runInAsyncScope(() => this.engine.during(() => this.#run()));
  }

  async #run(): Promise<void> {
    const { host, journal } = this.engine;
    const since = host.world.clock.now();
    const end = await this.tryOnce(
      (call) => this.#call(call),
      () => ({}),
    );
    if (!end || this.engine.isClosed) return;
    if ("error" in end) {
      const { tries } = this;
      const { generation } = journal;
      return this.#end(await this.save({ since, done: 1, tries, error: end.error, generation }));
    }
    if (isSnooze(end.value)) return this.#snooze(end.value);
    const result = end.value !== undefined && { result: end.value };
    this.#end(await this.save({ since, done: 1, ...result }));
  }

  async #call(call: Call): Promise<unknown> {
    const { spec, resultBytesMax } = this.engine.host;
    const { key } = this;
    const returned = await this.#work({
      get id() {
        return idOfFunction(spec, key);
      },
      attempt: call.attempt,
      get signal() {
        return call.signal;
      },
    });
    if (isSnooze(returned)) return returned;
    if (isRetryAt(returned)) throw returned;
    return resultOf(`step ${this.name} of ${spec.name}`, returned, resultBytesMax);
  }

  /** Does not count as a try. */
  #snooze({ delayMs, reason }: Snooze): void {
    const { host, journal } = this.engine;
    const until = host.world.clock.now() + delayMs;
    journal.note(this.key, { ...this.facts, tries: this.tries, until });
    this.state = { is: "paused", until, ...(reason && { reason: `${this.name}: ${reason}` }) };
  }

  #end(stored: Remembered): void {
    const { error, result } = stored.record;
    this.end(
      stored,
      error ? { error: new StepFailedError(this.name, error) } : { value: copyJson(result) },
    );
  }
}

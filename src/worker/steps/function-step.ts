import type { CancelTimer } from "../../base/clock.ts";
import { copyJson } from "../../base/json.ts";
import { isRetryAt, isSnooze } from "../../task/outcome.ts";
import type { RetryRecord } from "../../task/records.ts";
import type { Remembered, StepRecord } from "../../task/step-record.ts";
import { StepFailedError } from "../../task/steps.ts";
import { resultOf } from "../../task/task-payloads.ts";
import type { Asked, StepWork, Wakes } from "./asked.ts";
import type { StepNature } from "./misuse.ts";
import type { SleepPlan } from "./sleep-plan.ts";
import type { StepDesk, StepFacts } from "./step-desk.ts";
import { stepFailed } from "./step-failed.ts";

/**
 * A step that is a function. It runs in this attempt, and its result is recorded, so it happens
 * once. After `snooze` it is called again at that time; meanwhile the task sleeps or continues with
 * other steps.
 */
export class FunctionStep implements StepWork {
  readonly nature: StepNature = { kind: "function" };
  readonly #desk: StepDesk;
  readonly #asked: Asked;
  readonly #work: () => unknown;
  readonly #retry: RetryRecord | undefined;
  #tries = 0;
  /** When it is called next. */
  #until = 0;
  #waitsFor: string;
  #isNew = false;
  #cancel: CancelTimer | undefined;

  constructor(desk: StepDesk, asked: Asked, work: () => unknown, retry: RetryRecord | undefined) {
    this.#desk = desk;
    this.#asked = asked;
    this.#work = work;
    this.#retry = retry;
    this.#waitsFor = asked.name;
  }

  begin(remembered: Remembered | undefined): void {
    const { name } = this.#asked;
    const { record, revision } = remembered ?? {};
    if (revision !== undefined && record?.done && !record.error) {
      this.#asked.resolve(revision, copyJson(record.result));
    } else if (revision !== undefined && record?.error && !this.#isForgotten(record)) {
      this.#asked.reject(revision, new StepFailedError(name, record.error));
    } else {
      if (!record?.done) this.#tries = record?.tries ?? 0;
      this.#until = record?.until ?? 0;
      this.#arm();
    }
  }

  unnoted(): StepFacts | undefined {
    if (!this.#isNew) return undefined;
    this.#isNew = false;
    return { kind: "function", tries: this.#tries, until: this.#until };
  }

  /** The task does not sleep while the function runs. */
  sleepOn(plan: SleepPlan, wakes: Wakes): void {
    this.#cancel?.();
    const { name } = this.#asked;
    const record = this.unnoted();
    if (record) plan.remembers(this.#desk.recordWrite(name, record));
    if (wakes !== "none") plan.onTime(this.#waitsFor, this.#until);
  }

  /** Whether the task was retried by hand after this failure. */
  #isForgotten({ generation }: StepRecord): boolean {
    return generation !== this.#desk.generation;
  }

  /** Calls the function when it is due, which may be while the attempt waits for something else. */
  #arm(): void {
    const { awake, world } = this.#desk.with;
    const leftMs = this.#until - world.clock.now();
    if (leftMs > 0) this.#wake(leftMs);
    else if (awake.isEnding) this.#desk.endBy({ kind: "released" });
    else this.#desk.during(() => this.#run(this.#tries + 1));
  }

  #wake(ms: number): void {
    const { clock } = this.#desk.with.world;
    this.#cancel = clock.after(Math.min(ms, 86_400_000), () => this.#arm());
  }

  async #run(tries: number): Promise<void> {
    this.#isNew = false;
    const { name } = this.#asked;
    const { enter, remember, with: world, host } = this.#desk;
    const since = world.world.clock.now();
    const facts: StepFacts = { kind: "function", since };
    let result: unknown;
    try {
      const returned = await enter(name, this.#work);
      if (isSnooze(returned)) return this.#putOff(returned.delayMs, returned.reason);
      if (isRetryAt(returned)) return this.#failed(returned, tries, facts);
      result = resultOf(`step ${name} of ${host.spec?.name}`, returned, world.resultBytesMax);
    } catch (error) {
      return this.#failed(error, tries, facts);
    }
    const done = { ...facts, done: 1, ...(result !== undefined && { result }) };
    this.#asked.resolve(await remember(name, done), copyJson(result));
  }

  #failed(end: unknown, tries: number, facts: StepFacts): Promise<void> {
    return stepFailed(this.#desk, this.#asked, end, { tries, retry: this.#retry, facts });
  }

  /** Does not count as a try. */
  #putOff(delayMs: number, reason: string | undefined): void {
    this.#until = this.#desk.with.world.clock.now() + delayMs;
    this.#waitsFor = reason === undefined ? this.#asked.name : `${this.#asked.name}: ${reason}`;
    this.#isNew = true;
    // Never immediately: a function that keeps returning `snooze` must let others run.
    this.#wake(delayMs);
  }
}

/**
 * The worker's handle on one *runner*: a thread or process that runs isolated tasks. The worker
 * sends it one request at a time, `load` or `run`, and gets a promise for the answer.
 *
 * A runner is first starting, then idle or busy, and finally ended. A request that is made during
 * the start is sent when the runner is ready. A runner may end in any state: the worker kills it,
 * or it dies by itself. The current request then rejects with the cause. A runner is also killed if
 * user code throws where nothing can catch it, or if it does not start or load a task in time.
 *
 * If the worker dies, its threads die with it, and a runner process kills itself
 * (`runner-guard.ts`).
 */

import { publish } from "../../base/events/events.ts";
import { warnOfLostGetters } from "../../base/events/lost-getters.ts";
import { warnOfMistake } from "../../base/events/mistakes.ts";
import { beginExternalWork } from "../../base/process/external-work.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { shownBytes } from "../../base/values/byte-size.ts";
import { warnOfTsconfigConflict } from "../../task/define/compiler.ts";
import { type AbortReason, rebuildError, type TaskFailure } from "../../task/failure.ts";
import { MemoryLimitError, RunnerDiedError } from "./isolation-errors.ts";
import { startProcessRunner } from "./process-runner.ts";
import type {
  ChunkReceipt,
  FromRunner,
  Report,
  RunCall,
  RunnerAnswer,
  TaskLocation,
  ToRunner,
} from "./protocol.ts";
import type { RunnerBody, RunnerEnd } from "./runner-body.ts";
import { startThreadRunner } from "./thread-runner.ts";

const START_MS_MAX = 30_000;
const LOAD_MS_MAX = 60_000;

/** The configuration of a runner. Runners with equal ones are interchangeable. */
export interface RunnerMake {
  readonly kind: "thread" | "process";
  readonly memoryBytes: number;
}

/**
 * Why the worker has killed a runner. `recycled`: the pool replaces it. `stopped`: the worker
 * stops, or a task failed to load. `late`: it was not ready in time. `over`: the handler has not
 * stopped in time, as after its attempt or a lost lease.
 */
export type KillReason = "recycled" | "idle" | "stopped" | "crashed" | "late" | "over";

interface PendingRequest {
  readonly message: ToRunner;
  readonly answer: PromiseWithResolvers<RunnerAnswer>;
  /** Receives the handler's progress, log lines, costs and stream chunks. */
  readonly report: (report: Report) => void;
}

/** One runner, as its worker sees it. */
export class Runner {
  readonly make: RunnerMake;
  readonly ended: Promise<void>;
  /** The names of the tasks that it has loaded. */
  readonly loaded: Set<string> = new Set();
  /** Number of attempts that it has run. */
  runs = 0;
  /** Memory in use after its last answer. */
  usedBytes = 0;
  readonly #clock: Clock;
  /** The thread or process. `hold(true)` lets it keep the worker's process alive while it works. */
  readonly #body: RunnerBody;
  readonly #ended: PromiseWithResolvers<void> = Promise.withResolvers<void>();
  #ready = false;
  #request: PendingRequest | undefined;
  #abortBeforeReady: AbortReason | undefined;
  #killReason: KillReason | undefined;
  /** The uncaught error that the runner has reported. */
  #crash: TaskFailure | undefined;
  #end: RunnerEnd | undefined;
  #cancelStartTimeout: CancelTimer;

  constructor(make: RunnerMake, clock: Clock) {
    this.make = make;
    this.#clock = clock;
    this.ended = this.#ended.promise;
    const start = make.kind === "thread" ? startThreadRunner : startProcessRunner;
    this.#body = start(make.memoryBytes, {
      message: (message) => this.#onMessage(message),
      ended: (end) => this.#onEnd(end),
    });
    this.#cancelStartTimeout = clock.after(START_MS_MAX, () => this.kill("late"));
    publish("etask:runner:started", { kind: make.kind, runner: this.#body.id });
  }

  /** Whether it accepts requests. */
  get alive(): boolean {
    return this.#end === undefined && this.#killReason === undefined;
  }

  /**
   * Loads a task. If its module throws, the answer says so.
   *
   * @throws RunnerDiedError, MemoryLimitError when the runner ends before it has answered.
   */
  async load(location: TaskLocation): Promise<RunnerAnswer> {
    const cancel = this.#clock.after(LOAD_MS_MAX, () => this.kill("late"));
    try {
      const answer = await this.#sendRequest({ kind: "load", place: location }, () => {});
      if (answer.kind === "loaded") this.loaded.add(location.name);
      return answer;
    } finally {
      cancel();
    }
  }

  /** Runs one attempt. @throws RunnerDiedError, MemoryLimitError when the runner ends before it. */
  async run(call: RunCall, report: (report: Report) => void): Promise<RunnerAnswer> {
    this.runs += 1;
    const endWork = beginExternalWork();
    try {
      return await this.#sendRequest({ kind: "run", call }, report);
    } finally {
      endWork();
    }
  }

  /** Tells the running handler to stop, if there is one. */
  abort(reason: AbortReason): void {
    if (!this.#request) return;
    if (this.#ready) this.#body.send({ kind: "abort", reason });
    else this.#abortBeforeReady ??= reason;
  }

  /** Acknowledges the stream chunks of the running handler, if there is one. */
  confirm(receipt: ChunkReceipt): void {
    if (this.#request) this.#body.send(receipt);
  }

  /** Kills the runner in any state; `ended` follows. Only the first reason is kept. */
  kill(reason: KillReason): void {
    this.#killReason ??= reason;
    if (this.#end === undefined) this.#body.kill();
  }

  #sendRequest(message: ToRunner, report: (report: Report) => void): Promise<RunnerAnswer> {
    const answer = Promise.withResolvers<RunnerAnswer>();
    if (this.#end) return Promise.reject(this.#errorOfEnd(this.#end));
    this.#request = { message, answer, report };
    this.#body.hold(true);
    if (this.#ready) this.#body.send(message);
    return answer.promise;
  }

  #onMessage(message: FromRunner): void {
    switch (message.kind) {
      case "ready":
        this.#ready = true;
        this.#onReady();
        break;
      case "cost":
      case "progress":
      case "log":
      case "chunk":
        this.#request?.report(message);
        break;
      case "getters-lost":
        warnOfLostGetters(message.warning);
        break;
      case "mistake":
        warnOfMistake(message.mistake);
        break;
      case "tsconfig-conflict":
        warnOfTsconfigConflict(message.warning);
        break;
      case "crashed":
        this.#crash ??= message.failure;
        this.kill("crashed");
        break;
      default:
        this.#onAnswer(message);
    }
  }

  #onReady(): void {
    this.#cancelStartTimeout();
    if (this.#request) this.#body.send(this.#request.message);
    else this.#body.hold(false);
    if (this.#abortBeforeReady) this.abort(this.#abortBeforeReady);
  }

  #onAnswer(answer: RunnerAnswer): void {
    this.usedBytes = answer.usedBytes;
    this.#body.hold(false);
    const request = this.#request;
    this.#request = undefined;
    request?.answer.resolve(answer);
  }

  #onEnd(end: RunnerEnd): void {
    this.#end = end;
    this.#cancelStartTimeout();
    this.#request?.answer.reject(this.#errorOfEnd(end));
    this.#request = undefined;
    const { kind } = this.make;
    const why = this.#killReason ?? (end.outOfMemory ? "memory" : "died");
    publish("etask:runner:ended", { kind, runner: this.#body.id, why, runs: this.runs });
    this.#ended.resolve();
  }

  /** The error for a request that the runner has not answered before its end. */
  #errorOfEnd(end: RunnerEnd): Error {
    const { kind, memoryBytes } = this.make;
    const name = `The ${kind} that ran the attempt`;
    if (this.#crash) {
      const { message } = this.#crash;
      const cause = rebuildError(this.#crash);
      return new RunnerDiedError(`${name} threw an uncaught error: ${message}`, { cause });
    }
    if (this.#killReason === "late") return new RunnerDiedError(`${name} was not ready in time.`);
    if (this.#killReason) return new RunnerDiedError(`${name} was killed by its worker.`);
    const cause = end.cause === undefined ? {} : { cause: end.cause };
    if (!end.outOfMemory) return new RunnerDiedError(`${name} ${end.how}.`, cause);
    return new MemoryLimitError(
      `${name} ${end.how}; its limit is ${shownBytes(memoryBytes)}. Use less memory, or raise ` +
        'the limit with isolate: { kind, memory: "1GiB" }.',
      cause,
    );
  }
}

/**
 * A thread or process that runs isolated tasks, with one request at a time.
 *
 * Its states: starting, then idle or busy, then ended. A request made during the start is sent when
 * the runner is ready. A runner may end in any state: because the worker kills it (`kill`), because
 * it dies by itself, or because user code threw where nothing could catch it, after which it is
 * killed. The current request then fails with the known cause. A runner that does not start or load
 * a task in time is killed.
 *
 * If the worker dies, its threads die with it, and the guard ends a process.
 */

import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import { publish } from "../../base/events/events.ts";
import { warnOfLostGetters } from "../../base/events/lost-getters.ts";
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

/** The properties of a runner. Runners of the same make are interchangeable. */
export interface RunnerMake {
  readonly kind: "thread" | "process";
  readonly memoryBytes: number;
}

/** Why the worker ended a runner. */
export type KillReason = "recycled" | "idle" | "stopped" | "crashed" | "late" | "over";

interface PendingRequest {
  readonly message: ToRunner;
  readonly answer: Deferred<RunnerAnswer>;
  readonly report: (report: Report) => void;
}

/** One runner, as its worker sees it. */
export class Runner {
  readonly make: RunnerMake;
  readonly ended: Promise<void>;
  readonly loaded: Set<string> = new Set();
  /** Number of attempts that it has run. */
  runs = 0;
  /** Memory in use after its last answer. */
  usedBytes = 0;
  readonly #clock: Clock;
  readonly #body: RunnerBody;
  readonly #ended: Deferred<void> = createDeferred<void>();
  #ready = false;
  #request: PendingRequest | undefined;
  #abort: AbortReason | undefined;
  #killed: KillReason | undefined;
  #crash: TaskFailure | undefined;
  #end: RunnerEnd | undefined;
  #cancelTimer: CancelTimer;

  constructor(make: RunnerMake, clock: Clock) {
    this.make = make;
    this.#clock = clock;
    this.ended = this.#ended.promise;
    const start = make.kind === "thread" ? startThreadRunner : startProcessRunner;
    this.#body = start(make.memoryBytes, {
      message: (message) => this.#onMessage(message),
      ended: (end) => this.#onEnd(end),
    });
    this.#cancelTimer = clock.after(START_MS_MAX, () => this.kill("late"));
    publish("etask:runner:started", { kind: make.kind, runner: this.#body.id });
  }

  /** Whether it accepts requests. */
  get alive(): boolean {
    return this.#end === undefined && this.#killed === undefined;
  }

  /**
   * Loads a task. If its module throws, the answer says so.
   *
   * @throws RunnerDiedError, MemoryLimitError when the runner ends before it has answered.
   */
  async load(location: TaskLocation): Promise<RunnerAnswer> {
    const cancel = this.#clock.after(LOAD_MS_MAX, () => this.kill("late"));
    try {
      const answer = await this.#ask({ kind: "load", place: location }, () => {});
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
      return await this.#ask({ kind: "run", call }, report);
    } finally {
      endWork();
    }
  }

  /** Tells the running handler to stop, if there is one. */
  abort(reason: AbortReason): void {
    if (!this.#request) return;
    if (this.#ready) this.#body.send({ kind: "abort", reason });
    else this.#abort ??= reason;
  }

  /** Acknowledges the stream chunks of the running handler, if there is one. */
  confirm(receipt: ChunkReceipt): void {
    if (this.#request) this.#body.send(receipt);
  }

  /** Kills the runner in any state; `ended` follows. Only the first reason is kept. */
  kill(reason: KillReason): void {
    this.#killed ??= reason;
    if (this.#end === undefined) this.#body.kill();
  }

  #ask(message: ToRunner, report: (report: Report) => void): Promise<RunnerAnswer> {
    const answer = createDeferred<RunnerAnswer>();
    if (this.#end) return Promise.reject(this.#error(this.#end));
    this.#request = { message, answer, report };
    this.#body.hold(true);
    if (this.#ready) this.#body.send(message);
    return answer.promise;
  }

  #onMessage(message: FromRunner): void {
    switch (message.kind) {
      case "ready":
        this.#ready = true;
        this.#begin();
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
      case "tsconfig-conflict":
        warnOfTsconfigConflict(message.warning);
        break;
      case "crashed":
        this.#crash ??= message.failure;
        this.kill("crashed");
        break;
      default:
        this.#answered(message);
    }
  }

  #begin(): void {
    this.#cancelTimer();
    if (this.#request) this.#body.send(this.#request.message);
    else this.#body.hold(false);
    if (this.#abort) this.abort(this.#abort);
  }

  #answered(answer: RunnerAnswer): void {
    this.usedBytes = answer.usedBytes;
    this.#body.hold(false);
    const request = this.#request;
    this.#request = undefined;
    request?.answer.resolve(answer);
  }

  #onEnd(end: RunnerEnd): void {
    this.#end = end;
    this.#cancelTimer();
    this.#request?.answer.reject(this.#error(end));
    this.#request = undefined;
    const { kind } = this.make;
    const why = this.#killed ?? (end.outOfMemory ? "memory" : "died");
    publish("etask:runner:ended", { kind, runner: this.#body.id, why, runs: this.runs });
    this.#ended.resolve();
  }

  #error(end: RunnerEnd): Error {
    const { kind, memoryBytes } = this.make;
    const name = `The ${kind} that ran the attempt`;
    if (this.#crash) {
      const { message } = this.#crash;
      const cause = rebuildError(this.#crash);
      return new RunnerDiedError(`${name} threw an uncaught error: ${message}`, { cause });
    }
    if (this.#killed === "late") return new RunnerDiedError(`${name} was not ready in time.`);
    if (this.#killed) return new RunnerDiedError(`${name} was killed by its worker.`);
    const cause = end.cause === undefined ? {} : { cause: end.cause };
    if (!end.outOfMemory) return new RunnerDiedError(`${name} ${end.how}.`, cause);
    return new MemoryLimitError(
      `${name} ${end.how}; its limit is ${shownBytes(memoryBytes)}. Use less memory, or raise ` +
        'the limit with isolate: { kind, memory: "1GiB" }.',
      cause,
    );
  }
}

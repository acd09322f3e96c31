/**
 * Builds the `ctx` that a handler gets in a *runner*, the thread or process of an isolated task. It
 * is like the context in a worker, except that the store, the app and steps are not available, and
 * that progress, log lines and costs are sent to the worker as *reports*.
 *
 * A handler may report as often as it likes. Only the latest progress is buffered, and only as much
 * of the log as the task keeps anyway. The buffer is sent at most every {@link PERIOD_MS}, even if
 * the handler never yields, and once more when the handler ends. Later reports are ignored.
 */
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { AttemptAbort } from "../../task/attempts/attempt-abort.ts";
import { requireLogText } from "../../task/attempts/log.ts";
import { clampPercent, detailOf, percentIn, reportIn } from "../../task/attempts/progress.ts";
import type { HttpContextFields, TaskContext } from "../../task/define/context.ts";
import { type RealCost, realCostOf } from "../../task/define/limit-options.ts";
import type { TaskSteps } from "../../task/define/steps.ts";
import { idempotencyKeyOf } from "../../task/steps/idempotency-key.ts";
import { NotInRunnerError } from "./isolation-errors.ts";
import type { Report, RunCall } from "./protocol.ts";
import { RunnerStreams } from "./runner-streams.ts";

const PERIOD_MS = 50;
/** The most characters of log that are buffered. The oldest lines are dropped first. */
const LOG_LENGTH_MAX = 131_072;

type Progress = Extract<Report, { kind: "progress" }>;

/** Step methods that throw. A step may put its task to sleep, which is impossible in a runner. */
function noSteps(task: string, startedAt: number): TaskSteps {
  const refuse = (method: string) => (): never => {
    throw new NotInRunnerError(
      `ctx.${method} is not available in an isolated runner. Run ${task} with isolate: "inline", ` +
        "and move the work that needs isolation to a separate task called with ctx.run.",
    );
  };
  return {
    now: () => startedAt,
    step: refuse("step"),
    transaction: refuse("transaction"),
    run: refuse("run"),
    map: refuse("map"),
    all: refuse("all"),
    race: refuse("race"),
    sleep: refuse("sleep"),
    waitFor: refuse("waitFor"),
    callback: refuse("callback"),
    answer: refuse("answer"),
    since: refuse("since"),
  };
}

/** Creates the context of one attempt and sends its reports. */
export class RunnerContext {
  readonly streams: RunnerStreams;
  readonly #send: (report: Report) => void;
  readonly #clock: Clock;
  #latestProgress: Progress | undefined;
  #progressUnsent = false;
  readonly #lines: string[] = [];
  /** The latest unsent `ctx.setCost` of each limit (`undefined`: all), in the calls' order. */
  readonly #costs = new Map<string | undefined, RealCost>();
  #logLength = 0;
  #sentAt = Number.NEGATIVE_INFINITY;
  #cancelTimer: CancelTimer | undefined;
  #closed = false;

  constructor(send: (report: Report) => void, clock: Clock) {
    this.#send = send;
    this.streams = new RunnerStreams(send);
    this.#clock = clock;
  }

  /** Creates the context for the attempt that `call` describes. */
  of(call: RunCall, abort: AttemptAbort): TaskContext & HttpContextFields {
    const { id, name, queue, priority, headers, tags, attempt, fence, isKeyed } = call;
    const missing = (member: string, what: string): never => {
      throw new NotInRunnerError(
        `ctx.${member} is not available in an isolated runner. Open ${what} in the handler of ` +
          `${name}, or run the task with isolate: "inline".`,
      );
    };
    return {
      id,
      name,
      queue,
      priority,
      headers,
      tags,
      attempt,
      fence,
      isKeyed,
      taskCreatedAt: call.createdAt,
      schedule: call.schedule,
      get tick() {
        return call.tickMs === undefined ? undefined : new Date(call.tickMs);
      },
      set tick(value) {
        Object.defineProperty(this, "tick", { value, writable: true });
      },
      get idempotencyKey() {
        return idempotencyKeyOf(call, { is: "task" });
      },
      get signal() {
        return abort.signal;
      },
      get store() {
        return missing("store", "a store");
      },
      get app() {
        return missing("app", "an app");
      },
      ...noSteps(name, this.#clock.now()),
      progress: (first: unknown, second?: unknown) => {
        // `ctx.progress(detail)` has no percentage, and keeps the previous one.
        const [percent = this.#latestProgress?.percent ?? 0, detail] = reportIn(first, second);
        this.#progress(percent, detail);
      },
      setCost: (cost, options) => this.#setCost(realCostOf(cost, options)),
      advance: (delta, detail) => {
        const percent = (this.#latestProgress?.percent ?? 0) + (percentIn(delta) ?? 0);
        this.#progress(percent, detail ?? this.#latestProgress?.detail);
      },
      log: (text) => this.#log(text),
      stream: (stream) => this.streams.writer(stream, abort),
    };
  }

  /** Sends what is left, and ignores all later reports. */
  close(): void {
    this.#closed = true;
    this.streams.close();
    this.#flush();
  }

  #progress(percent: number, given: unknown): void {
    const detail = detailOf(given);
    const report: Progress = { kind: "progress", percent: clampPercent(percent) };
    this.#latestProgress = detail === undefined ? report : { ...report, detail };
    this.#progressUnsent = true;
    this.#flushSoon();
  }

  #setCost(realCost: RealCost | undefined): void {
    if (!realCost) return;
    // Delete first, so that the entry moves to the end of the map's order.
    this.#costs.delete(realCost.limit);
    this.#costs.set(realCost.limit, realCost);
    this.#flushSoon();
  }

  #log(text: string): void {
    requireLogText(text);
    if (this.#closed) return;
    const line = (text.endsWith("\n") ? text : `${text}\n`).slice(-LOG_LENGTH_MAX);
    this.#lines.push(line);
    this.#logLength += line.length;
    while (this.#logLength > LOG_LENGTH_MAX) this.#logLength -= this.#lines.shift()?.length ?? 0;
    this.#flushSoon();
  }

  /** Sends the buffer now if a period has passed since the last send, and otherwise when it has. */
  #flushSoon(): void {
    if (this.#closed) return;
    const dueMs = this.#sentAt + PERIOD_MS - this.#clock.monotonic();
    if (dueMs <= 0) this.#flush();
    else this.#cancelTimer ??= this.#clock.after(dueMs, () => this.#flush());
  }

  #flush(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#sentAt = this.#clock.monotonic();
    if (this.#progressUnsent && this.#latestProgress) this.#send(this.#latestProgress);
    const text = this.#lines.splice(0).join("");
    if (text !== "") this.#send({ kind: "log", text });
    for (const realCost of this.#costs.values()) this.#send({ kind: "cost", ...realCost });
    this.#costs.clear();
    this.#progressUnsent = false;
    this.#logLength = 0;
  }
}

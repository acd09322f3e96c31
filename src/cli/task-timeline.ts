/**
 * Prints the timeline of each task in the terminal of `etask worker --watch`: one line when a task
 * starts, finishes a step, sleeps, waits, logs or ends. It is meant for development, and replaces
 * the ordinary log's messages about attempts and failures.
 *
 * To stay readable, the output is limited per second, and the number of omitted lines is reported.
 * A parent that fails with `STEP_FAILED` for a recently printed error only names its step.
 */
import { failureDetails, type LogFacts, type Logger } from "../base/events/event-log.ts";
import type { Failure } from "../base/events/event-payloads.ts";
import { listen } from "../base/events/events.ts";
import { followTimeline, type TimelineEntry } from "../base/events/timeline.ts";
import { counted } from "../base/text/counted.ts";
import type { Clock } from "../base/time/clock.ts";
import { durationText } from "../base/time/duration.ts";
import { lastLogLines } from "../task/attempts/log.ts";
import { insideSteps } from "../task/failure.ts";

const PERIOD_MS = 1_000;
/** The most lines per period, by kind, so that a flood of log lines cannot hide a failure. */
const LINES_MAX = { log: 200, progress: 200, failure: 20 } as const;
const FAILURES_KEPT = 100;

const REPLACED_EVENTS: readonly unknown[] = ["etask:task:finished", "etask:task:step-retry"];
/** The codes of the Beat's findings (problems it detects) that would only repeat task failures. */
const REPEATING_FINDING = /^(failed|retry-later|undo-failed|hook-failed|failures-.*)$/;

type LineKind = keyof typeof LINES_MAX;
type Subject = Pick<TimelineEntry, "id" | "name">;

/** Wraps a logger so that it drops the messages which a {@link TaskTimeline} replaces. */
export function withoutTimelineEvents(logger: Logger): Logger {
  const isReplaced = ({ event, code }: LogFacts) =>
    REPLACED_EVENTS.includes(event) ||
    (event === "etask:beat:finding" && REPEATING_FINDING.test(String(code)));
  const at = (level: keyof Logger) => (message: string, facts: LogFacts) => {
    if (!isReplaced(facts)) logger[level]?.(message, facts);
  };
  return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
}

/** Writes the timeline of this process's tasks to a logger, until it is disposed of. */
export class TaskTimeline implements Disposable {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #unsubscribe: readonly (() => void)[];
  /** The latest failures that were shown, by {@link keyOf}. */
  readonly #failures: string[] = [];
  /** The number of lines of each kind in the current period. */
  readonly #lines = new Map<LineKind, number>();
  #omitted = 0;
  #cancelTimer: (() => void) | undefined;

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
    this.#unsubscribe = [
      followTimeline((entry) => this.#print(entry)),
      listen("etask:task:step-retry", (retry) => {
        const text = `step ${retry.step} failed, next try in ${timeText(retry.delayMs)}`;
        this.#fail("warn", retry, text, retry.failure);
      }),
    ];
  }

  [Symbol.dispose](): void {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    this.#endPeriod();
  }

  #print(entry: TimelineEntry): void {
    const text = textOf(entry);
    if (entry.is === "log") this.#log(entry, entry.text);
    else if ("failure" in entry && entry.failure)
      this.#fail(entry.is === "failed" ? "error" : "warn", entry, text, entry.failure);
    else if (this.#admits("progress")) this.#write("info", entry, text);
  }

  #log(task: Subject, text: string): void {
    const { before, lines } = lastLogLines(text, LINES_MAX.log);
    this.#omitted += before;
    for (const line of lines) {
      if (this.#admits("log")) this.#write("info", task, `log: ${line}`);
    }
  }

  /**
   * Prints a failure in full. A workflow that fails with `STEP_FAILED` for a recently printed error
   * only names the failed step.
   */
  #fail(level: "warn" | "error", task: Subject, text: string, failure: Failure): void {
    if (!this.#admits("failure")) return;
    const key = keyOf(task, failure);
    if ("step" in failure && failure.code === "STEP_FAILED" && this.#failures.includes(key)) {
      this.#write(level, task, `${text}, because of step ${failure.step}`);
      return;
    }
    this.#failures.push(key);
    if (this.#failures.length > FAILURES_KEPT) this.#failures.shift();
    const { error, ...facts } = failureDetails(failure);
    this.#write(level, task, `${text}: ${error}`, facts);
  }

  #write(level: keyof Logger, { id, name }: Subject, text: string, facts?: LogFacts): void {
    this.#logger[level]?.(`${name}  ${text}`, { id, ...facts });
  }

  /** Counts a line, and returns whether it fits into this period. */
  #admits(kind: LineKind): boolean {
    this.#cancelTimer ??= this.#clock.after(PERIOD_MS, () => this.#endPeriod());
    const count = (this.#lines.get(kind) ?? 0) + 1;
    this.#lines.set(kind, count);
    if (count > LINES_MAX[kind]) this.#omitted += 1;
    return count <= LINES_MAX[kind];
  }

  #endPeriod(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#lines.clear();
    if (this.#omitted === 0) return;
    const lines = counted(this.#omitted, "line");
    this.#omitted = 0;
    this.#logger.warn?.(`left out ${lines}; run: etask tasks list, or etask tasks log ID`, {});
  }
}

/** Identifies a failure by its root task and innermost error, which parent workflows share. */
function keyOf({ id }: Subject, failure: Failure): string {
  const { name, message } = insideSteps(failure);
  return JSON.stringify([id.split("/")[0], name, message]);
}

function textOf(entry: TimelineEntry): string {
  switch (entry.is) {
    case "started":
      return entry.attempt > 1 ? `started attempt ${entry.attempt}` : "started";
    case "step":
      return `step ${entry.step} ${entry.failure ? "failed" : "done"}`;
    case "sleep":
      return `sleeps for ${timeText(entry.ms)}`;
    case "wait": {
      const limit = entry.ms === undefined ? "" : `, at most ${timeText(entry.ms)}`;
      return `waits for signal ${entry.signal}${limit}`;
    }
    case "wait-ended":
      return `${entry.timedOut ? "timed out waiting for" : "received"} signal ${entry.signal}`;
    case "asleep":
      return `waits for ${entry.waitsFor}`;
    case "snoozed":
      return `snoozed for ${timeText(entry.delayMs)}${entry.waitsFor ? `: ${entry.waitsFor}` : ""}`;
    case "retry":
      return `failed, next attempt in ${timeText(entry.delayMs)}`;
    case "released":
      return "returned to its queue";
    case "again":
      return "starts over";
    default:
      return entry.is;
  }
}

function timeText(ms: number): string {
  const unitMs = ms < 1_000 ? 1 : 1_000;
  return durationText(Math.max(0, Math.round(ms / unitMs) * unitMs));
}

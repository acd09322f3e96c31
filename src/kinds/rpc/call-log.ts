/**
 * The log of a method, on its way from the agent to its task.
 *
 * The agent numbers the lines and keeps the last {@link LOG_BYTES_MAX}, whether or not it has sent
 * them. It sends them to each worker that attaches, and stores them with an end that no worker has
 * confirmed. The task's log records how many lines it has got, so a worker skips those, and marks
 * the lines that the agent no longer had.
 */

import { LOG_LINE_BYTES, lastLogLines } from "../../task/attempts/log.ts";
import type { AttemptFacts, TaskContext } from "../../task/define/task-kind.ts";
import type { LogTail } from "../../task/nodes/acceptances.ts";

/** Limit for the kept lines of a call. They fit into a task's log, after the notice of a gap. */
export const LOG_BYTES_MAX = 65_536;
const LINES_MAX = Math.floor(LOG_BYTES_MAX / LOG_LINE_BYTES);

/** The last lines that one run of a method has logged. */
export class CallLog {
  /** The size of the kept lines. */
  bytes = 0;
  readonly #id: string;
  #restarts = 0;
  readonly #lines: string[] = [];
  /** The number of the oldest kept line. */
  #first = 0;

  constructor(id: string) {
    this.#id = id;
  }

  /** The number of all lines so far. */
  get count(): number {
    return this.#first + this.#lines.length;
  }

  /** Adds one or more lines, and drops the oldest. */
  add(text: string): void {
    const { before, lines } = lastLogLines(text, LINES_MAX);
    if (before > 0) this.#drop(this.#lines.length);
    this.#first += before;
    for (const line of lines) {
      this.#lines.push(line);
      this.bytes += sizeOf(line);
    }
    let surplus = 0;
    for (let left = this.bytes; left > LOG_BYTES_MAX; surplus += 1) {
      left -= sizeOf(this.#lines[surplus] as string);
    }
    this.#drop(surplus);
  }

  /** The kept lines from this number on. */
  from(line: number): LogTail {
    const first = Math.max(line, this.#first);
    const call = `${this.#id}${this.#restarts || ""}`;
    return { call, first, lines: this.#lines.slice(first - this.#first) };
  }

  /** Forgets all lines and starts to count anew, once a caller without `countsLog` has them. */
  restart(): void {
    this.#drop(this.#lines.length);
    this.#first = 0;
    this.#restarts += 1;
  }

  #drop(count: number): void {
    for (const line of this.#lines.splice(0, count)) this.bytes -= sizeOf(line);
    this.#first += count;
  }
}

function sizeOf(line: string): number {
  return Buffer.byteLength(JSON.stringify(line)) + LOG_LINE_BYTES;
}

/** The lines for a reader that has got `count` lines, after a notice if it has missed some. */
export function linesAfter({ first, lines }: LogTail, count: number): readonly string[] {
  if (first <= count) return lines.slice(count - first);
  return [`… ${first - count} lines were dropped: no worker took them in time`, ...lines];
}

/** Adds the lines to the task's log that it does not have yet. */
export function relayLog(context: TaskContext<never> & Partial<AttemptFacts>, tail: LogTail): void {
  const count = context.calls?.linesOf(tail.call) ?? 0;
  const lines = linesAfter(tail, count);
  if (lines.length === 0) return;
  const log = () => context.log(`${lines.join("\n")}\n`);
  if (context.calls) context.calls.relay(tail.call, tail.first + tail.lines.length, log);
  else log();
}

/** The line for a call whose end was stored without its log, while no worker was attached. */
export const LOG_END_MISSING = "… lines may be missing here: no worker was attached to the call";

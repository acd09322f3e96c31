/**
 * Carries the lines that a method logs on an agent to the log of its task, without duplicates even
 * if the worker changes during the call.
 *
 * The agent ({@link CallLog}) numbers the lines and keeps the last {@link LOG_BYTES_MAX} bytes,
 * whether or not it has sent them. It sends them to every worker that attaches to the call. If no
 * worker confirms the call's outcome, the agent stores the lines with that outcome.
 *
 * The worker ({@link relayLog}) receives a `LogTail`: some lines and the number of the first one.
 * The task's log remembers how many lines of the call it has. So the worker skips those, and adds a
 * notice if the agent has already dropped lines that the log lacks.
 */

import { LOG_LINE_BYTES, lastLogLines } from "../../task/attempts/log.ts";
import type { RpcContextFields, TaskContext } from "../../task/define/task-kind.ts";
import type { LogTail } from "../../task/nodes/acceptances.ts";

/** Limit for the kept lines of a call. They fit into a task's log, after the notice of a gap. */
export const LOG_BYTES_MAX = 65_536;
const LINES_MAX = Math.floor(LOG_BYTES_MAX / LOG_LINE_BYTES);

/** The last lines that one run of a method has logged. */
export class CallLog {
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

  add(text: string): void {
    // If leading lines of `text` do not fit (`before`), all older lines must go too.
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

  /** The kept lines from number `line` on. The result's `call` changes if numbering restarts. */
  from(line: number): LogTail {
    const first = Math.max(line, this.#first);
    const call = `${this.#id}${this.#restarts || ""}`;
    return { call, first, lines: this.#lines.slice(first - this.#first) };
  }

  /**
   * Discards all lines and numbers from 0 again. This is called once the lines have been sent to a
   * worker that does not count them (its request lacks `countsLog`).
   */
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

/** The size of a stored line: its JSON text plus a fixed overhead. */
function sizeOf(line: string): number {
  return Buffer.byteLength(JSON.stringify(line)) + LOG_LINE_BYTES;
}

/** The lines for a reader that has got `count` lines, after a notice if it has missed some. */
export function linesAfter({ first, lines }: LogTail, count: number): readonly string[] {
  if (first <= count) return lines.slice(count - first);
  return [`… ${first - count} lines were dropped: no worker took them in time`, ...lines];
}

/** Adds the lines to the task's log that it does not have yet. */
export function relayLog(
  context: TaskContext<never> & Partial<RpcContextFields>,
  tail: LogTail,
): void {
  const count = context.calls?.relayedLinesOf(tail.call) ?? 0;
  const lines = linesAfter(tail, count);
  if (lines.length === 0) return;
  const log = () => context.log(`${lines.join("\n")}\n`);
  if (context.calls) context.calls.relay(tail.call, tail.first + tail.lines.length, log);
  else log();
}

/** The line for a call whose end was stored without its log, while no worker was attached. */
export const LOG_END_MISSING = "… lines may be missing here: no worker was attached to the call";

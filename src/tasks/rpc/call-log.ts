/**
 * The log of a method, on its way from the agent to its task.
 *
 * The agent numbers the lines and keeps the last {@link LOG_BYTES_MAX}, whether or not it has sent
 * them. It sends them to each worker that attaches, and stores them with an end that no worker has
 * confirmed. The task's log records how many lines it has got, so a worker skips those, and marks
 * the lines that the agent no longer had.
 */
import type { LogTail } from "../../task/acceptances.ts";
import type { AttemptFacts, TaskContext } from "../../task/define/task-kind.ts";
import { lastLogLines } from "../../task/log.ts";

/** Limit for the kept lines of a call, in bytes of JSON. */
export const LOG_BYTES_MAX = 65_536;
/** An empty line has two quotes and a comma. */
const LINES_MAX = Math.floor(LOG_BYTES_MAX / 3);

/** The last lines that one run of a method has logged. */
export class CallLog {
  /** The size of the kept lines. */
  bytes = 0;
  readonly #call: string;
  readonly #lines: string[] = [];
  /** The number of the oldest kept line. */
  #first = 0;

  constructor(call: string) {
    this.#call = call;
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
    return { call: this.#call, first, lines: this.#lines.slice(first - this.#first) };
  }

  #drop(count: number): void {
    for (const line of this.#lines.splice(0, count)) this.bytes -= sizeOf(line);
    this.#first += count;
  }
}

function sizeOf(line: string): number {
  return Buffer.byteLength(JSON.stringify(line)) + 1;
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

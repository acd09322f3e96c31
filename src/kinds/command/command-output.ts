/**
 * Processes a program's standard output or standard error while it runs. Each chunk is:
 *
 * - kept for the task's result, if it is among the last bytes (`TailBuffer`);
 * - logged as a terminal would show it (`Terminal`), without a progress bar's redraws (`Redraws`);
 * - searched for progress, by a pattern or as JSON lines, which stay out of the result and the log.
 */
import { StringDecoder } from "node:string_decoder";
import type { Clock } from "../../base/time/clock.ts";
import { decodeAnswer } from "../../base/values/json.ts";
import { LineSplitter } from "./line-splitter.ts";
import { Redraws } from "./redraws.ts";
import { TailBuffer } from "./tail-buffer.ts";
import { SHOWN_LINE_LENGTH_MAX, Terminal } from "./terminal.ts";

/** How a program reports progress: see `progress` of {@link CommandTaskOptions}. */
export type ProgressRule = RegExp | "json-lines" | undefined;

/** Receives the log and the progress of a program. */
export interface CommandReporter {
  log(text: string): void;
  progress(percent: number, detail?: unknown): void;
}

/** Characters of a line that a progress pattern is matched with, because patterns may be slow. */
const MATCHED_LENGTH_MAX = 1_024;

/** The end of a stream, and how many earlier bytes were dropped. */
export interface KeptOutput {
  readonly text: string;
  readonly cutBytes: number;
}

/** Processes one output stream while the program writes: logs it, finds progress, keeps its end. */
export interface OutputStream {
  kept(): KeptOutput;
  push(chunk: Buffer): void;
  end(): void;
}

/** Creates an {@link OutputStream}; `name` precedes each of its lines in the log. */
export function createOutputStream(
  name: "stdout" | "stderr",
  bytesMax: number,
  progress: ProgressRule,
  context: CommandReporter,
  clock: Pick<Clock, "monotonic">,
): OutputStream {
  const tail = new TailBuffer(bytesMax);
  const decoder = new StringDecoder("utf8");
  const encoding = new Utf8Check();
  const terminal = new Terminal();
  const redraws = new Redraws(clock);
  const takesReports = progress === "json-lines" && name === "stdout";
  const splitter = new LineSplitter(SHOWN_LINE_LENGTH_MAX, { keepsReturns: true });
  const log = (lines: readonly string[]) => {
    const texts = lines.filter((line) => line !== "");
    if (texts.length > 0) context.log(texts.map((text) => `${name}: ${text}`).join("\n"));
  };
  const show = (lines: readonly string[]) => {
    if (progress instanceof RegExp) for (const line of lines) reportMatch(progress, line, context);
    log(lines.map((line) => redraws.push(line)));
  };
  // Passes on the progress reports, keeps the other lines, and returns those as text for the log.
  const takeReports = (lines: readonly string[]) => {
    const output = lines.filter((line) => !reportJson(line, context));
    for (const line of output) tail.push(Buffer.from(withNewline(line)));
    return output.map((line) => (/[\r\n]$/.test(line) ? line : `${line}\n`)).join("");
  };
  return {
    kept: () => {
      // With JSON reports, an unfinished last line is still in the splitter and not yet in `tail`.
      const rest = isReport(splitter.rest) ? "" : splitter.rest;
      return { text: tail.text() + (rest && `${rest}\n`), cutBytes: tail.cutBytes };
    },
    push: (chunk) => {
      encoding.push(chunk);
      if (!takesReports) tail.push(chunk);
      show(terminal.write(takesReports ? takeReports(splitter.push(chunk)) : decoder.write(chunk)));
    },
    end: () => {
      show(terminal.write(takesReports ? takeReports(splitter.end()) : decoder.end()));
      show(terminal.end());
      log([redraws.end()]);
      encoding.push(undefined);
      if (!encoding.isValid) context.log(notUtf8Note(name));
    },
  };
}

/** Checks that a stream is UTF-8. U+FFFD in its text proves nothing: a program may print it. */
class Utf8Check {
  isValid = true;
  readonly #decoder = new TextDecoder("utf-8", { fatal: true });

  /** Takes the next chunk, or `undefined` at the end. */
  push(chunk: Buffer | undefined): void {
    try {
      if (this.isValid) this.#decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      this.isValid = false;
    }
  }
}

function notUtf8Note(stream: string): string {
  return (
    `etask: ${stream} is not valid UTF-8, so some of its bytes were replaced by U+FFFD, in the ` +
    "log and in any result. Convert text with iconv, and print binary data as Base64."
  );
}

/** Ends a line with `\n` for the result. Drops a lone `\n`, the rest of a split `\r\n`. */
function withNewline(line: string): string {
  return line === "\n" ? "" : `${line.replace(/\r$/, "")}\n`;
}

function reportMatch(pattern: RegExp, line: string, context: CommandReporter): void {
  const text = line.slice(0, MATCHED_LENGTH_MAX).replace(/\r$/, "");
  const percent = Number(pattern.exec(text)?.[1] ?? Number.NaN);
  if (Number.isFinite(percent)) context.progress(percent);
}

function isReport(line: string): boolean {
  return reportJson(line, { progress: () => {} });
}

/** Whether the line was a progress report: `{ "progress": 42, "detail": … }`. */
function reportJson(line: string, context: Pick<CommandReporter, "progress">): boolean {
  if (!line.startsWith("{") || !line.includes('"progress"')) return false;
  try {
    const { progress, detail } = decodeAnswer(Buffer.from(line)) as Record<string, unknown>;
    if (typeof progress !== "number") return false;
    context.progress(progress, detail);
    return true;
  } catch {
    // Not JSON, or not a valid detail: it is ordinary output.
    return false;
  }
}

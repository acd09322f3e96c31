/**
 * A minimal terminal emulator that turns a program's raw output into clean lines for the log.
 *
 * It keeps the current line and a cursor column. Backspaces, and the escape sequences that move
 * within the line or erase it, take effect. Colours, titles and all other controls are dropped. A
 * line that has ended cannot be changed. Before a short line is overwritten, as by a progress bar,
 * its current version is returned with a final `\r`, so that the caller can read progress from
 * it.
 */
import { columnsOf } from "../../base/text/columns.ts";

/** A longer line is split into several. */
export const SHOWN_LINE_LENGTH_MAX = 65_536;
/** A longer line is not taken for a progress bar, so its intermediate versions are not returned. */
const METER_LENGTH_MAX = 256;
/** Follows a wide character, so that an index into the line is a column. */
const SECOND_COLUMN = "\0";

const ESCAPE = "\\x1b";
/** The start of a control sequence such as `ESC [ 2 K`. It captures the argument. */
const CSI = `${ESCAPE}\\[([0-?]{0,256})[ -/]{0,8}`;
/** The start of a title, a link or the like, which ends with a bell or with `ESC \`. */
const STRING = `${ESCAPE}[\\]PX^_][^\\x07${ESCAPE}\\n]{0,4096}`;
/** The start of any other escape sequence. */
const SHORT = `${ESCAPE}[ -/]{0,8}`;
const CONTROL = "[\\0-\\x08\\n-\\x1f\\x7f-\\x9f]";
const SEQUENCE = new RegExp(`${CSI}([@-~])?|${STRING}\\x07?|${SHORT}[0-~]|${CONTROL}`, "g");
/** Matches an escape sequence that is cut off by the end of a chunk. */
const UNFINISHED = new RegExp(`(?:${CSI}|${STRING}|${SHORT})$`);
const MAYBE_WIDE = /[\u1100-\ud7ff\ue000-\uffff]/g;

/** Turns one stream of text into lines. They do not depend on how the text is split. */
export class Terminal {
  #lines: string[] = [];
  #line = "";
  #column = 0;
  /** Whether text was printed since the last version of the line was returned. */
  #isChanged = false;
  /** The start of a sequence whose end is in the next chunk. */
  #unfinished = "";

  /** The lines that end in this text. A version that may yet be redrawn ends with `\r`. */
  write(chunk: string): string[] {
    const all = this.#unfinished + chunk;
    this.#unfinished = UNFINISHED.exec(all)?.[0] ?? "";
    const text = all.slice(0, all.length - this.#unfinished.length);
    let printed = 0;
    for (const { 0: sequence, 1: argument, 2: command, index } of text.matchAll(SEQUENCE)) {
      this.#print(text.slice(printed, index));
      this.#applyControl(command ?? sequence, Number(argument) || 0);
      printed = index + sequence.length;
    }
    this.#print(text.slice(printed));
    return this.#lines.splice(0);
  }

  /** The last line, if it has no line end. */
  end(): string[] {
    if (this.#line !== "") this.#endLine("");
    return this.#lines.splice(0);
  }

  /** The letters are ANSI commands: D is left, C is right, G is to a column, and K is erase. */
  #applyControl(command: string, argument: number): void {
    const count = Math.max(1, argument);
    if (command === "\n") this.#endLine("");
    else if (command === "\r") this.#endLine("\r");
    else if (command === "\b" || command === "D") this.#moveTo(this.#column - count);
    else if (command === "C") this.#moveTo(this.#column + count);
    else if (command === "G") this.#moveTo(count - 1);
    else if (command === "K") this.#erase(argument);
  }

  #print(text: string): void {
    let rest = text.replace(MAYBE_WIDE, (each) =>
      columnsOf(each) === 2 ? each + SECOND_COLUMN : each,
    );
    while (rest !== "") {
      if (this.#column >= SHOWN_LINE_LENGTH_MAX) this.#endLine("");
      const remaining = SHOWN_LINE_LENGTH_MAX - this.#column;
      const splitsPair = (rest.codePointAt(remaining - 1) ?? 0) > 0xffff;
      const piece = rest.slice(0, splitsPair ? remaining + 1 : remaining);
      const before = this.#line.slice(0, this.#column).padEnd(this.#column);
      this.#column += piece.length;
      this.#line = before + piece + this.#line.slice(this.#column);
      this.#isChanged = true;
      rest = rest.slice(piece.length);
    }
  }

  #moveTo(column: number): void {
    if (column < this.#column) this.#emitVersion();
    // Programs move far to the right to find the terminal's width, so the column is limited.
    const edge = Math.max(this.#line.length, METER_LENGTH_MAX);
    this.#column = Math.min(Math.max(0, column), edge);
  }

  /** Erases to the end of the line (0), from its start (1), or all of it (2). */
  #erase(part: number): void {
    this.#emitVersion();
    const [line, column] = [this.#line, this.#column];
    if (part === 0) this.#line = line.slice(0, column);
    else this.#line = part === 1 ? line.slice(column + 1).padStart(line.length) : "";
  }

  #emitVersion(): void {
    const isMeter = this.#isChanged && this.#line.length <= METER_LENGTH_MAX;
    if (isMeter) this.#lines.push(`${this.#shown()}\r`);
    this.#isChanged = false;
  }

  #endLine(suffix: string): void {
    this.#lines.push(this.#shown() + suffix);
    this.#line = "";
    this.#column = 0;
    this.#isChanged = false;
  }

  /** The line without column fillers, and without halves of overwritten surrogate pairs. */
  #shown(): string {
    return this.#line.replaceAll(SECOND_COLUMN, "").replace(/\p{Cs}/gu, "");
  }
}

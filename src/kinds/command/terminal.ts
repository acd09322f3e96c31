/**
 * Applies a program's control characters to its current line, as a terminal does. Backspaces, and
 * the sequences that move within the line or erase it, take effect. Colours, titles and all other
 * controls are dropped. A line that has ended cannot be changed.
 */
import { columnsOf } from "../../base/text/columns.ts";

/** A longer line is split into several. */
export const SHOWN_LINE_LENGTH_MAX = 65_536;
/** A longer line is no progress meter, so only its last version is returned. */
const METER_LENGTH_MAX = 256;
/** Follows a wide character, so that an index into the line is a column. */
const SECOND_COLUMN = "\0";

const ESCAPE = "\\x1b";
const CSI = `${ESCAPE}\\[([0-?]{0,256})[ -/]{0,8}`;
/** The start of a title, a link or the like, which ends with a bell or with `ESC \`. */
const STRING = `${ESCAPE}[\\]PX^_][^\\x07${ESCAPE}\\n]{0,4096}`;
const SHORT = `${ESCAPE}[ -/]{0,8}`;
const CONTROL = "[\\0-\\x08\\n-\\x1f\\x7f-\\x9f]";
const SEQUENCE = new RegExp(`${CSI}([@-~])?|${STRING}\\x07?|${SHORT}[0-~]|${CONTROL}`, "g");
const UNFINISHED = new RegExp(`(?:${CSI}|${STRING}|${SHORT})$`);
const MAYBE_WIDE = /[\u1100-\ud7ff\ue000-\uffff]/g;

/** Turns one stream of text into lines. They do not depend on how the text is split. */
export class Terminal {
  #lines: string[] = [];
  #line = "";
  #column = 0;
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
      this.#obey(command ?? sequence, Number(argument) || 0);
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

  #obey(command: string, argument: number): void {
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
    if (column < this.#column) this.#keepVersion();
    // A terminal has a right edge too, and programs find it by moving far.
    const edge = Math.max(this.#line.length, METER_LENGTH_MAX);
    this.#column = Math.min(Math.max(0, column), edge);
  }

  /** Erases to the end of the line (0), from its start (1), or all of it (2). */
  #erase(part: number): void {
    this.#keepVersion();
    const [line, column] = [this.#line, this.#column];
    if (part === 0) this.#line = line.slice(0, column);
    else this.#line = part === 1 ? line.slice(column + 1).padStart(line.length) : "";
  }

  #keepVersion(): void {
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

  /** The line without the halves of characters that were overwritten. */
  #shown(): string {
    return this.#line.replaceAll(SECOND_COLUMN, "").replace(/\p{Cs}/gu, "");
  }
}

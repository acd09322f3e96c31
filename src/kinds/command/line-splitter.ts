import { StringDecoder } from "node:string_decoder";

/**
 * Splits a stream of bytes into lines of UTF-8 text. A line ends with `\n`, `\r\n`, or a lone `\r`,
 * which programs use to redraw a line. A line of more than `lengthMax` characters is cut into
 * several.
 *
 * Normally lines are returned without their ending. With `keepsReturns`, a lone `\r` stays on its
 * line, so that the caller can tell that the line may be redrawn. If a `\r\n` is split between two
 * chunks, the caller then gets `"text\r"`, followed by a line that is just `"\n"`.
 */
export class LineSplitter {
  readonly #lengthMax: number;
  readonly #keepsReturns: boolean;
  readonly #decoder = new StringDecoder("utf8");
  #rest = "";
  #lastChunkEndedWithReturn = false;

  constructor(lengthMax: number, { keepsReturns = false }: { keepsReturns?: boolean } = {}) {
    this.#keepsReturns = keepsReturns;
    this.#lengthMax = lengthMax;
  }

  /** The lines that end in this chunk. */
  push(chunk: Buffer): readonly string[] {
    let text = this.#decoder.write(chunk);
    if (text === "") return [];
    // The second half of a `\r\n` that was split between two chunks.
    const endsReturn = this.#lastChunkEndedWithReturn && text.startsWith("\n");
    if (endsReturn) text = text.slice(1);
    this.#lastChunkEndedWithReturn = text.endsWith("\r");
    const all = this.#rest + text;
    const lines = this.#keepsReturns ? splitAfterReturns(all) : all.split(/\r\n|\n|\r/);
    this.#rest = lines.pop() ?? "";
    if (endsReturn && this.#keepsReturns) lines.unshift("\n");
    const whole = lines.flatMap((line) => this.#splitIfTooLong(line));
    if (this.#rest.length < this.#lengthMax) return whole;
    const begun = [this.#splitIfTooLong(this.#rest)].flat();
    this.#rest = "";
    return [...whole, ...begun];
  }

  /** The line that has begun and not ended. */
  get rest(): string {
    return this.#rest;
  }

  /** The text after the last line end. */
  end(): readonly string[] {
    const last = this.#rest + this.#decoder.end();
    this.#rest = "";
    return last === "" ? [] : [this.#splitIfTooLong(last)].flat();
  }

  #splitIfTooLong(line: string): string | readonly string[] {
    if (line.length <= this.#lengthMax) return line;
    return Array.from({ length: Math.ceil(line.length / this.#lengthMax) }, (_, index) =>
      line.slice(index * this.#lengthMax, (index + 1) * this.#lengthMax),
    );
  }
}

function splitAfterReturns(text: string): string[] {
  return text.split(/\r?\n/).flatMap((line) => {
    if (!line.includes("\r")) return line;
    return line.split("\r").map((each, at, all) => (at < all.length - 1 ? `${each}\r` : each));
  });
}

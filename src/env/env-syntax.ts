/**
 * Splits the text of an env file into its `NAME=value` lines, in linear time. A `ValueReader`
 * decides how values are quoted: {@link plainValue} follows Node, and {@link dotenvValue} follows
 * dotenv.
 *
 * The parsers of Node and dotenv themselves are not used. They silently skip malformed lines, and a
 * worker that misses `ETASK_STORE` would serve the wrong store. They also do not report how a value
 * was quoted.
 */

/** The value of a variable, and how it was written. */
export interface EnvValue {
  readonly value: string;
  /** Whether it is in single quotes, where `$` is text. */
  readonly isLiteral?: boolean;
  /** Whether a comment follows without a space, so that it may be the rest of the value. */
  readonly isCut?: boolean;
  /** Whether it begins with a quote, but does not end with it. */
  readonly isUnclosed?: boolean;
}

/** A line that is neither blank nor a comment. A quoted value may continue on further lines. */
export type EnvLine = { readonly number: number; readonly text: string } & (
  | ({ readonly name: string } & EnvValue)
  | { readonly name?: undefined }
);

/** Reads the value after the `=` that precedes `start`, and tells where it ends. */
export type ValueReader = (text: string, start: number) => EnvValue & { readonly end: number };

const BLANKS = /\s*/y;
const SPACES = /[^\S\n]*/y;
/** Matches `NAME=`, `export NAME=` or `NAME: `, and captures the name. */
const NAME_AND_EQUALS = /(?:export[ \t]+)?([^\s=:]+)(?:[^\S\n]*=|:[ \t])/y;
/** A separate pattern, because a repetition in a Unicode pattern can overflow the stack. */
const NOT_IN_NAME = /[^\p{L}\p{N}_.-]/u;
const QUOTE = /^["'`]/;
const LINE_END = /[^\S\n]*(?:#|\n|$)/y;
const UNQUOTED = /[^#\n]*/y;

/** The lines of `given`. Those that are not `NAME=value` have no name. */
export function* envLines(given: string, readValue: ValueReader): Generator<EnvLine> {
  const text = given.replace(/\r\n?/g, "\n");
  // `number` is the line number at the offset `counted`, up to which newlines have been counted.
  let [number, counted] = [1, 0];
  for (let start = skip(BLANKS, text, 0); start < text.length; ) {
    let end = start;
    if (text[start] !== "#") {
      for (; counted < start; counted += 1) if (text[counted] === "\n") number += 1;
      const [head = "", word] = match(NAME_AND_EQUALS, text, start) ?? [];
      const name = word === undefined || NOT_IN_NAME.test(word) ? undefined : word;
      const read = name === undefined ? undefined : readValue(text, start + head.length);
      end = read?.end ?? endOfLine(text, start);
      const line = { number, text: text.slice(start, end) };
      yield name !== undefined && read ? { ...line, ...read, name } : line;
    }
    start = skip(BLANKS, text, endOfLine(text, end));
  }
}

/** As in Node: a quoted value ends at the next such quote. */
export const plainValue: ValueReader = (text, start) => {
  const open = skip(SPACES, text, start);
  const quote = text.charAt(open);
  if (!QUOTE.test(quote)) return unquotedValue(text, start);
  const close = text.indexOf(quote, open + 1);
  if (close === -1 || !match(LINE_END, text, close + 1)) {
    return { ...unquotedValue(text, start), isUnclosed: true };
  }
  const value = text.slice(open + 1, close);
  const end = close + 1;
  if (quote === '"') return { value: value.replaceAll("\\n", "\n"), end };
  return { value, end, isLiteral: quote === "'" };
};

/** As in dotenv: a quoted value may contain its quote, or start on a later line. */
export const dotenvValue: ValueReader = (text, start) => {
  const open = skip(BLANKS, text, start);
  const end = endOfQuoted(text, open);
  const read =
    end === undefined ? unquotedValue(text, start) : { value: text.slice(open, end), end };
  const quote = QUOTE.exec(read.value)?.[0];
  if (quote === undefined) return read;
  const isUnclosed = read.value.length === 1 || !read.value.endsWith(quote);
  const inner = isUnclosed ? read.value : read.value.slice(1, -1);
  const value = quote === '"' ? inner.replaceAll("\\n", "\n").replaceAll("\\r", "\r") : inner;
  return { ...read, value, isUnclosed, isLiteral: quote === "'" };
};

/**
 * The offset after the closing quote of the value that opens at `open`, by dotenv's rule. The
 * search stops at the first quote without a backslash before it. Among the quotes up to there, the
 * last one that is followed only by spaces or a comment closes the value.
 */
function endOfQuoted(text: string, open: number): number | undefined {
  const quote = text.charAt(open);
  if (!QUOTE.test(quote)) return undefined;
  let end: number | undefined;
  for (let at = text.indexOf(quote, open + 1); at !== -1; at = text.indexOf(quote, at + 1)) {
    if (match(LINE_END, text, at + 1)) end = at + 1;
    if (text[at - 1] !== "\\") break;
  }
  return end;
}

function unquotedValue(text: string, start: number): ReturnType<ValueReader> {
  const end = skip(UNQUOTED, text, start);
  const isCut = text[end] === "#" && /[^\s"'`]/.test(text.charAt(end - 1));
  return { value: text.slice(start, end).trim(), end, isCut };
}

function endOfLine(text: string, from: number): number {
  const end = text.indexOf("\n", from);
  return end === -1 ? text.length : end;
}

function skip(pattern: RegExp, text: string, from: number): number {
  return from + (match(pattern, text, from)?.[0].length ?? 0);
}

function match(pattern: RegExp, text: string, at: number): RegExpExecArray | null {
  pattern.lastIndex = at;
  return pattern.exec(text);
}

/**
 * Derives the default result of a program that runs as an agent's method: whatever it printed last.
 * So a script can print any messages first, and end with its result. For example, the output
 * `Checking…`, `{ "free": 12 }` gives the object, and `Checking…`, `done` gives the text "done".
 *
 * JSON may span several lines, so its start is found by balancing brackets backwards from the end.
 */

import { unlessThrows } from "../../base/unless-throws.ts";
import { decodeAnswer } from "../../base/values/json.ts";
import { shown } from "../../base/values/options.ts";
import { payloadOf } from "../../base/values/payload.ts";
import { CommandBadOutputError } from "./command-errors.ts";
import type { CommandOutput } from "./command-options.ts";
import { withoutRedraws } from "./redraws.ts";

/** These match `{'a': 1}`, `"a": 1` and `[a, b]`, but no tool's `[ OK ]` or `[3/3] done`. */
const LOOKS_LIKE_OBJECT = /^\{|\}$|^"[^"]*":/;
const LOOKS_LIKE_LIST = /^\[["'{[]|["'}]\]$|^\[[^\]]*,[^\]]*\]$|^\]$/;
/** Matches a line after which a member must follow, such as `[`, `"a": {`, `"a": 1,` or `},`. */
const EXPECTS_MEMBER = /^\s*(?:[[{]|["{[\]}].*[[{,])\s*$/;
/** Bell, backspace and escape. Valid JSON has none of them. */
const TERMINAL_CONTROLS = ["\x07", "\b", "\x1b"];
/** The size is checked where the result is stored. */
const ANY_SIZE = { what: "result", bytesMax: Number.POSITIVE_INFINITY };

/**
 * What a program printed last: a JSON value of one or more lines, or else the last line as text.
 * `undefined` if it printed nothing. If that text looks like broken JSON, `log` gets a note.
 *
 * @throws CommandBadOutputError when the beginning of the value or the line was dropped.
 */
export function printedResult(
  { stdout, cutBytes }: CommandOutput,
  log: (text: string) => void,
): unknown {
  if (stdout.trim() === "") return undefined;
  const isCut = cutBytes.stdout > 0;
  const lines = stdout
    .trimEnd()
    .split(/\r\n|\n|\r/)
    .map(shownLine);
  // Only the end of a long output is kept, so its first line may be incomplete.
  if (isCut) lines.shift();
  // A last line that only resets the colour does not count.
  while (lines.at(-1)?.trim() === "") lines.pop();
  const start = startOfLastValue(lines);
  if (isCut && start === "before the output") {
    throw new CommandBadOutputError(
      "The program succeeded, but its result is longer than outputBytesMax. Write large data to " +
        "a file, and print its path.",
    );
  }
  const isWhole = typeof start === "number" && !isMember(lines, start);
  const value = isWhole ? storableJson(lines.slice(start).join("\n")) : undefined;
  if (value !== undefined) return value;
  const last = lines.at(-1)?.trim() ?? "";
  const shortened = withoutMiddle(last);
  if (LOOKS_LIKE_OBJECT.test(shortened) || LOOKS_LIKE_LIST.test(shortened)) {
    log(
      `etask: the result is the text ${shown(last)}, because the output does not end with valid ` +
        "JSON. For an object, print JSON on a line of its own, in Python with " +
        "print(json.dumps(result)).",
    );
  }
  return last;
}

/** Renders a line that has terminal controls as a terminal would. Other lines stay unchanged. */
function shownLine(line: string): string {
  if (!TERMINAL_CONTROLS.some((control) => line.includes(control))) return line;
  // `withoutRedraws` breaks a very long line into several, which are joined again.
  return withoutRedraws(line).replaceAll("\n", "");
}

/** The line on which the last JSON value starts: going backwards, where the brackets balance. */
function startOfLastValue(lines: readonly string[]): number | "before the output" | "not JSON" {
  let [depth, lineBelow] = [0, ""];
  for (let index = lines.length - 1; index >= 0; index -= 1) {
    const syntax = withoutStrings(lines[index] ?? "")?.replace(/true|false|null/g, "");
    if (syntax === undefined || /[^\s\d{}[\],:.eE+-]/.test(syntax)) return "not JSON";
    const line = lines[index]?.trim() ?? "";
    const lacksComma = /[^,:[{]$/.test(line) && /^[^,:\]}]/.test(lineBelow);
    if (lacksComma) return "not JSON";
    lineBelow = line || lineBelow;
    const closingBrackets = syntax.replace(/[^}\]]+/g, "").length;
    const openingBrackets = syntax.replace(/[^{[]+/g, "").length;
    depth += closingBrackets - openingBrackets;
    if (depth <= 0) return index;
  }
  return "before the output";
}

/** Whether the value at `start` is only an indented member of an unfinished list or object. */
function isMember(lines: readonly string[], start: number): boolean {
  const isIndented = /^\s/.test(lines[start] ?? "");
  return isIndented && EXPECTS_MEMBER.test(withoutMiddle(lines[start - 1] ?? ""));
}

/** Removes the quoted strings from a line. Returns `undefined` if a string is not closed. */
function withoutStrings(line: string): string | undefined {
  const parts = line.replace(/\\./gs, "_").split('"');
  return parts.length % 2 === 0 ? undefined : parts.filter((_, at) => at % 2 === 0).join("");
}

/**
 * Parses JSON. Returns `undefined` if it is invalid or cannot be stored: the commit hash `12e4567`,
 * for example, would parse as an infinite number.
 */
function storableJson(text: string): unknown {
  return unlessThrows(() => payloadOf(decodeAnswer(Buffer.from(text.trim())), ANY_SIZE));
}

/** Leaves out the middle of a long line, to bound the time that a pattern takes. */
function withoutMiddle(line: string): string {
  return line.length <= 200 ? line : line.slice(0, 100) + line.slice(-100);
}

import { decodeAnswer } from "../../base/values/json.ts";
import { shown } from "../../base/values/options.ts";
import { CommandBadOutputError } from "./command-errors.ts";
import type { CommandOutput } from "./command-options.ts";

/** A line that begins or ends an object or a list, unlike a tool's `[ OK ]` or `[3/3] done`. */
const MEANT_AS_JSON = /^\{|\}$|^\[["'{[]|["'}]\]$|^\[.*,.*\]$|^\]$/;

/**
 * What a program printed last: a JSON value of one or more lines, or else the last line as text.
 * `undefined` if it printed nothing.
 *
 * @throws CommandBadOutputError when that is malformed JSON, or its beginning was dropped.
 */
export function printedResult({ stdout, cutBytes }: CommandOutput): unknown {
  const isCut = cutBytes.stdout > 0;
  const lines = stdout.trimEnd().split(/\r\n|\n|\r/);
  if (isCut) lines.shift();
  const last = lines.at(-1)?.trim();
  if (last === "") return undefined;
  // In indented JSON, only the outermost bracket is at the start of a line.
  const opening = lines.findLastIndex((line) => /^[{[]/.test(line));
  for (const start of new Set([0, opening, -1])) {
    try {
      return decodeAnswer(Buffer.from(lines.slice(start).join("\n")));
    } catch {
      // The value may begin at a later line.
    }
  }
  if (last !== undefined && !MEANT_AS_JSON.test(ends(last))) return last;
  if (isCut && opening === -1) {
    throw new CommandBadOutputError(
      "The program succeeded, but its result is longer than outputBytesMax. Write large data to " +
        "a file, and print its path.",
    );
  }
  throw new CommandBadOutputError(
    `The program succeeded, but its output ends with invalid JSON: ${shown(last)}. Print the ` +
      "result on a line of its own, in Python with print(json.dumps(result)).",
  );
}

/** Leaves out the middle of a long line, to bound the time that a pattern takes. */
function ends(line: string): string {
  return line.length <= 200 ? line : line.slice(0, 100) + line.slice(-100);
}

/**
 * Reads from the user's source whether the value of a call is dropped. Correct code may make a
 * directive for a case that does not occur, as in `const later = snooze(…)`, and only the source
 * tells that from a forgotten `return`. Whatever this file does not recognize counts as kept.
 */
import { readFileSync } from "node:fs";
import { positionIn } from "../../base/events/mistakes.ts";
import { isOwnFile } from "../../base/package-folder.ts";
import { unlessThrows } from "../../base/unless-throws.ts";

/** What the source does with the value of a call. */
type Use = "dropped" | "returned" | "kept";

const PLACES_MAX = 1_000;
const LINES_ABOVE = 5;
const CHARACTERS_MAX = 300;
/** A frame, other than one with which Node resumes an async function. */
const CALLER = /^\s+at (?!.*node:internal\/)/;
const LINE_COMMENT = /(^|\s)\/\/.*/;
/** What precedes a frame's position within a call: `this.`, or a compiler's `(0, etask.snooze)`. */
const START_OF_CALL = /(\bawait\s+)?(\(0, ?[\w$.]+\)|([\w$]+\??\.)*)$/;
/** The text before a statement, with or without semicolons, or before the operand of `void`. */
const BEFORE_DROPPED = /([;{})]|\belse|\bvoid\s*\(?|[\w"'`\]] *\n)\s*$/;
const BEFORE_RETURNED = /(\breturn|=>) *$/;

const useByPlace = new Map<string, Use>();

/**
 * Whether the value of the function `name`, which `stack` has called, is dropped. That is so if the
 * call is a statement. If a helper returns the value, its caller decides, up to etask itself.
 */
export function isDroppedInSource(name: string, stack: string): boolean {
  const frames = stack.split("\n").filter((line) => CALLER.test(line));
  for (const [index, frame] of frames.entries()) {
    if (isOwnFile(frame)) break;
    const at = positionIn(frame);
    const use = at === undefined ? "kept" : useAt(at, index === 0 ? name : "");
    if (use !== "returned") return use === "dropped";
  }
  return true;
}

function useAt(at: string, name: string): Use {
  const known = useByPlace.get(at);
  if (known !== undefined || useByPlace.size >= PLACES_MAX) return known ?? "kept";
  const before = sourceBefore(at, name).replace(START_OF_CALL, "");
  const other = BEFORE_DROPPED.test(before) ? "dropped" : "kept";
  const use = BEFORE_RETURNED.test(before) ? "returned" : other;
  useByPlace.set(at, use);
  return use;
}

/**
 * The source up to a position. It is empty if the file cannot be read, or if the line lacks `name`,
 * as when a loader has compiled the file without a source map.
 */
function sourceBefore(at: string, name: string): string {
  const [, file = "", line, column] = /^(.*):(\d+):(\d+)$/.exec(at) ?? [];
  const read = () => readFileSync(file.startsWith("file:") ? new URL(file) : file, "utf8");
  const lines = unlessThrows(read)?.split(/\r?\n/, Number(line)) ?? [];
  const own = lines[Number(line) - 1];
  if (!own?.includes(name)) return "";
  const above = lines.slice(-1 - LINES_ABOVE, -1).map((each) => each.replace(LINE_COMMENT, ""));
  return [...above, own.slice(0, Number(column) - 1)].join("\n").slice(-CHARACTERS_MAX);
}

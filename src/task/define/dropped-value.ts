/**
 * Reads from the user's source whether the value of a call is dropped. Correct code may make a
 * directive for a case that does not occur, as in `const later = snooze(…)`, and only the source
 * tells that from a forgotten `return`. Whatever this file does not recognize counts as kept.
 */
import { readFileSync } from "node:fs";
import { positionOfFrame } from "../../base/events/mistakes.ts";
import { isOwnFile } from "../../base/package-folder.ts";
import { unlessThrows } from "../../base/unless-throws.ts";

/** What the source does with the value of a call. */
type Use = "dropped" | "returned" | "kept";

/** The text on both sides of a position. */
interface Source {
  readonly before: string;
  readonly after: string;
}

const PLACES_MAX = 1_000;
const LINES_AROUND = 20;
const CHARACTERS_MAX = 300;
/** Bounds the search for comments, since a line of a minified bundle has megabytes. */
const SEARCHED_MAX = 4_000;
/** A frame, other than one with which Node resumes an async function. */
const CALLER = /^\s+at (?!.*node:internal\/)/;
const COMMENT = /(^|\s)\/\/.*|\/\*[\s\S]*?\*\//g;
/** What precedes a frame's position within a call: `this.`, or a compiler's `(0, etask.snooze)`. */
const START_OF_CALL = /(\bawait\s+)?(\(0, ?[\w$.]+\)|([\w$]+\??\.)*)$/;
/** A frame's position in the call of a named function, if `^` marks it. */
const PLAIN_CALL = /\^(await )?[\w$.#]+\(|\(0, ?[\w$.]+\)\^\(/;
/** A stack trace omits `then`, whose function may keep the value. */
const CHAINED = /^[^;]*\.then\(/;
/** The text before a statement, with or without semicolons, or before the operand of `void`. */
const BEFORE_DROPPED = /([;{})]|\belse|\bcase [^:?]*:|\bvoid\s*\(?|[\w"'`\]] *\n)\s*$/;
const BEFORE_RETURNED = /(\breturn|=>) *$/;

const useByPlace = new Map<string, Use>();

/**
 * Whether the value of the function `name`, which `stack` has called, is dropped. That is so if the
 * call is a statement. If a helper returns the value, its caller decides.
 */
export function isDroppedInSource(name: string, stack: string): boolean {
  const frames = stack.split("\n").filter((line) => CALLER.test(line));
  for (const [index, frame] of frames.entries()) {
    if (isOwnFile(frame)) break;
    const at = positionOfFrame(frame);
    const use = at === undefined ? "kept" : useAt(at, index === 0 ? name : "");
    if (use !== "returned") return use === "dropped";
  }
  return false;
}

function useAt(at: string, name: string): Use {
  const known = useByPlace.get(at);
  if (known !== undefined || useByPlace.size >= PLACES_MAX) return known ?? "kept";
  const use = useIn(sourceAround(at, name));
  useByPlace.set(at, use);
  return use;
}

function useIn({ before, after }: Source): Use {
  if (!PLAIN_CALL.test(`${before}^${after}`) || CHAINED.test(after)) return "kept";
  const beforeCall = before.replace(START_OF_CALL, "");
  if (BEFORE_RETURNED.test(beforeCall)) return "returned";
  return BEFORE_DROPPED.test(beforeCall) ? "dropped" : "kept";
}

/**
 * The source around a position. It is empty if the file cannot be read, or if the line lacks
 * `name`, as when a loader has compiled the file without a source map.
 */
function sourceAround(at: string, name: string): Source {
  const [, file = "", line, column] = /^(.*):(\d+):(\d+)$/.exec(at) ?? [];
  const read = () => readFileSync(file.startsWith("file:") ? new URL(file) : file, "utf8");
  const [index, offset] = [Number(line) - 1, Number(column) - 1];
  const lines = unlessThrows(read)?.split(/\r?\n/, index + LINES_AROUND) ?? [];
  const own = lines[index];
  if (!own?.includes(name)) return { before: "", after: "" };
  const above = [...lines.slice(Math.max(0, index - LINES_AROUND), index), own.slice(0, offset)];
  const below = [own.slice(offset), ...lines.slice(index + 1)];
  return {
    before: above.join("\n").slice(-SEARCHED_MAX).replace(COMMENT, "").slice(-CHARACTERS_MAX),
    after: below.join("\n").slice(0, CHARACTERS_MAX),
  };
}

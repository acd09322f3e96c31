/**
 * The text for a group of similar error messages. `commonMessage` decides which messages belong
 * together, and replaces all that might vary. This puts back what does not vary in the group, so
 * `column … of row …` may become `column "email" of row …`.
 */
import { commonMessage } from "./common-message.ts";
import { shortened } from "./printable.ts";

const LENGTH_MAX = 300;
/** A quotation counts as one word. Spaces and separators are kept, so nothing is lost. */
const WORDS = /"[^"]*"|'[^']*'|`[^`]*`|[^\s,;:()"'`]+|./gs;

/** What all `messages` say, with `…` where they differ. They must have the same `commonMessage`. */
export function sharedMessage(messages: readonly string[]): string {
  const [first = "", ...others] = new Set(messages);
  if (others.length === 0) return shortened(first.trimEnd(), LENGTH_MAX);
  const common = commonMessage(first);
  const constants = common.split("…");
  const rows = [first, ...others].map((message) => partsAround(constants, message));
  if (!rows.every((row) => row !== undefined)) return common;
  const columns = (rows[0] ?? []).map((_, at) => rows.map((row) => row[at] ?? ""));
  return shortened(columns.map(sharedEnds).join("").trimEnd(), LENGTH_MAX);
}

/** Cuts a message before and after each constant; `undefined` if it lacks one. */
function partsAround(constants: readonly string[], message: string): string[] | undefined {
  const parts: string[] = [];
  let from = 0;
  for (const constant of constants.filter((each) => each.trim() !== "")) {
    // Where `commonMessage` has joined several `…`, it has added a space.
    const text = message.includes(constant, from) ? constant : constant.trimStart();
    const at = message.indexOf(text, from);
    if (at === -1) return undefined;
    const end = at + text.length;
    const start = end - constant.trimStart().length;
    parts.push(message.slice(from, start), message.slice(start, end));
    from = end;
  }
  return [...parts, message.slice(from)];
}

/** The words with which all texts begin and end, and `…` for the rest. */
function sharedEnds(texts: readonly string[]): string {
  const all = [...new Set(texts)].map((text): string[] => text.match(WORDS) ?? []);
  const [words = []] = all;
  if (all.length === 1) return words.join("");
  const shortest = all.reduce((least, { length }) => Math.min(least, length), words.length);
  const isShared = (at: number) => all.every((each) => each.at(at) === words.at(at));
  let [head, tail] = [0, 0];
  while (head < shortest && isShared(head)) head += 1;
  while (head + tail < shortest && isShared(-1 - tail)) tail += 1;
  return [...words.slice(0, head), "…", ...words.slice(words.length - tail)].join("");
}

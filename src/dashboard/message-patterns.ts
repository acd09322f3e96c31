/**
 * Tells apart the messages in a group of similar errors. A *pattern* is a message with `…` for
 * single words. A word that has few values in the group stays, such as a status or a host, and one
 * that differs from task to task goes, such as an id: `SMTP 421 for …` and `SMTP 550 for …`.
 */

import type { Breather } from "../base/async/breather.ts";

/** The number of patterns that a person can take in. */
export const PATTERNS_MAX = 10;

const ANY_WORD = "…";
/** Replaces a message's own `…`, which must match no other word. */
const DOTS = "...";
/** How many words count of a message that was shortened. */
const SHORTENED_WORDS_MAX = 80;
/** A quotation counts as one word, and so does each separator. */
const WORDS = /"[^"]*"|'[^']*'|`[^`]*`|[^\s,;:()/@="'`]+|./gs;

/** Returns the pattern of each message, in their order. */
export async function patternsOf(
  messages: readonly string[],
  breather: Breather,
): Promise<string[]> {
  const rows = await breather.map(messages, wordsOf);
  const kept = new Map<number, Set<number>>();
  for (const [length, alike] of Map.groupBy(rows, ({ length }) => length)) {
    kept.set(length, await keptPlaces(alike, breather));
  }
  return breather.map(rows, (words) =>
    words.map((word, at) => (kept.get(words.length)?.has(at) ? word : ANY_WORD)).join(""),
  );
}

/** Whether a message has this pattern. */
export function hasPattern(message: string, pattern: string): boolean {
  let at = 0;
  for (const word of wordsOf(message)) {
    if (pattern.startsWith(word, at)) at += word.length;
    else if (pattern[at] === ANY_WORD) at += 1;
    else return false;
  }
  return at === pattern.length;
}

function wordsOf(message: string): string[] {
  const words = message.replaceAll(ANY_WORD, DOTS).match(WORDS) ?? [];
  if (!message.endsWith(ANY_WORD)) return words;
  // The place of the cut depends on the lengths of ids, so it must not tell messages apart.
  return [...words.slice(0, Math.min(words.length - 1, SHORTENED_WORDS_MAX)), DOTS];
}

/** The places of the words that stay. The least varied ones are tried first. */
async function keptPlaces(rows: readonly string[][], breather: Breather): Promise<Set<number>> {
  const places = await breather.map(rows[0]?.keys() ?? [], (at) => ({
    at,
    values: new Set(rows.map((words) => words[at])).size,
  }));
  places.sort((a, b) => a.values - b.values);
  const kept = new Set<number>();
  let patterns = rows.map(() => "");
  let count = 1;
  for (const { at, values } of places) {
    if (values > 1) {
      if (breather.isDue) await breather.breathe();
      const finer = rows.map((words, row) => `${patterns[row]}\0${words[at]}`);
      const finerCount = new Set(finer).size;
      // The first difference is shown if it is short or repeats; a further one must do both.
      const countMax = (count === 1 ? Math.max : Math.min)(PATTERNS_MAX, rows.length / 2);
      if (finerCount > count && finerCount > countMax) continue;
      [patterns, count] = [finer, finerCount];
    }
    kept.add(at);
  }
  return kept;
}

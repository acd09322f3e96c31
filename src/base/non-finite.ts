/**
 * Writes and reads JSON that keeps the numbers which JSON lacks. Each is written as `null`,
 * followed by tabs: one for `Infinity`, two for `-Infinity`, and three for `NaN`.
 *
 * That is valid JSON, so SQL and any other parser see `null`. The mark stays with its value in
 * every record, and inside what a codec encodes. No other text has it, because `JSON.stringify`
 * writes no white space, and escapes a tab in a string.
 *
 * `JSON.rawJSON` cannot write the mark itself: it refuses white space, and `null` has no second
 * spelling. A number such as `1e999` would not be `null` for other readers.
 */
import { processWide } from "./process/process-wide.ts";

/**
 * `standIn` takes the place of the mark while `JSON.stringify` or `JSON.parse` runs. No string is
 * mistaken for it, because `JSON.stringify` never escapes a slash. The longest mark comes first.
 */
const FORMS = [
  { number: Number.NaN, mark: "null\t\t\t", standIn: '"\\/NaN"' },
  { number: Number.NEGATIVE_INFINITY, mark: "null\t\t", standIn: '"\\/-Infinity"' },
  { number: Number.POSITIVE_INFINITY, mark: "null\t", standIn: '"\\/Infinity"' },
] as const;

/**
 * Whether this process has copied or read such a number. Until then no payload or record can have
 * one, so none is searched, which would add up to a third to the time of `JSON.stringify`.
 */
const met = processWide("non-finite-numbers", () => ({ isAny: false }));

/** Must be called before such a number enters a payload. */
export function noteNonFinite(): void {
  met.isAny = true;
}

/** Like `JSON.stringify`, but {@link parseMarked} gets all numbers back. */
export function stringifyMarked(value: unknown): string {
  const plain = JSON.stringify(value);
  if (!mayHaveNonFinite(value)) return plain;
  let text = JSON.stringify(value, (_key, member) => {
    const form = FORMS.find(({ number }) => Object.is(number, member));
    return form ? JSON.rawJSON(form.standIn) : member;
  });
  for (const { mark, standIn } of FORMS) text = text.replaceAll(standIn, mark);
  return text;
}

/** A faster {@link stringifyMarked}, for a payload (`values/payload.ts`) or a record of ours. */
export function stringifyStored(value: unknown): string {
  return met.isAny ? stringifyMarked(value) : JSON.stringify(value);
}

/** Like `JSON.parse`, for a text of ours. In the JSON of other programs, a tab means nothing. */
export function parseMarked(marked: string): unknown {
  if (!marked.includes("\t")) return JSON.parse(marked);
  noteNonFinite();
  let text = marked;
  for (const { mark, standIn } of FORMS) text = text.replaceAll(mark, standIn);
  return JSON.parse(text, (_key, member, { source }: { source?: string } = {}) => {
    return FORMS.find(({ standIn }) => standIn === source)?.number ?? member;
  });
}

/** Whether a payload contains such a number. */
export function hasNonFinite(payload: unknown): boolean {
  return met.isAny && mayHaveNonFinite(payload);
}

/** A payload as other parsers read it. Returns the payload itself if that is the same. */
export function withNullForNonFinite(payload: unknown): unknown {
  return hasNonFinite(payload) ? JSON.parse(JSON.stringify(payload)) : payload;
}

/** Exact for plain data. A `toJSON` method may return such a number. */
function mayHaveNonFinite(value: unknown): boolean {
  if (typeof value === "number") return !Number.isFinite(value);
  if (typeof value !== "object" || value === null) return false;
  if ("toJSON" in value && typeof value.toJSON === "function") return true;
  return (Array.isArray(value) ? value : Object.values(value)).some(mayHaveNonFinite);
}

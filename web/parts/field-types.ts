/** The types of values in forms. Each is read by the same function as in the command. */

import { durationMs, durationText, TEN_YEARS_MS } from "../../src/base/time/duration.ts";
import { parseRate, type Rate, rateText } from "../../src/base/time/rate.ts";
import { byteSize, shownBytes } from "../../src/base/values/byte-size.ts";
import { requireExactNumbers } from "../../src/base/values/exact-numbers.ts";
import { wholeNumber } from "../../src/base/values/whole-number.ts";

/** How a field turns text into a value and back. The server checks each setting's own range. */
export interface FieldType<T = unknown> {
  /** @throws Error that says what is wrong with the text. */
  read(text: string): T;
  /** Text that `read` turns into exactly this value. */
  write(value: T): string;
  /** The value in words, shown before it is saved; absent if text has only one meaning. */
  explain?(value: T): string;
}

const NAME = "The value";

/** Any text. */
export const TEXT: FieldType<string> = { read: (text) => text.trim(), write: (text) => text };

/** A whole number. */
export const COUNT: FieldType<number> = {
  read: (text) => wholeNumber(NAME, text),
  write: String,
  explain: (count) => count.toLocaleString("en"),
};

/** A duration in milliseconds. */
export const DURATION: FieldType<number> = {
  read: (text) => durationMs(NAME, withUnit(text, ["s", "min", "h", "d"]), 0, TEN_YEARS_MS),
  write: durationText,
  explain: durationWords,
};

/** A size in bytes. */
export const SIZE: FieldType<number> = {
  read: (text) => byteSize(NAME, withUnit(text, ["KiB", "MiB", "GiB"]), 0, 2 ** 40),
  write: (bytes) => (SIZE.read(shownBytes(bytes)) === bytes ? shownBytes(bytes) : `${bytes} B`),
  explain: (bytes) => `${shownBytes(bytes)} (${bytes.toLocaleString("en")} bytes)`,
};

const ANY_RATE = { countMax: Number.MAX_SAFE_INTEGER, perMsMin: 1, perMsMax: TEN_YEARS_MS };

/** A number of tasks in a period. */
export const RATE: FieldType<Rate> = {
  read: (text) => parseRate("the rate", text, ANY_RATE),
  write: rateText,
  explain: ({ count, perMs }) => `${count.toLocaleString("en")} in ${durationWords(perMs)}`,
};

/** Any JSON value. */
export const JSON_VALUE: FieldType = {
  read: (text) => {
    let value: unknown;
    try {
      value = JSON.parse(text);
    } catch (error) {
      // The browser says what is wrong and where.
      throw new Error(`This is not valid JSON. ${(error as Error).message}`);
    }
    requireExactNumbers("The input", text);
    return value;
  },
  write: (value) => JSON.stringify(value, null, 2),
};

/** Nobody who types "7" into "Keep succeeded tasks for" means milliseconds. */
function withUnit(given: string, units: readonly string[]): string | number {
  const text = given.trim();
  if (text === "0") return 0;
  if (!/^\d+$/.test(text)) return text;
  throw new Error(`Add a unit: ${units.map((unit) => `${text} ${unit}`).join(", ")}.`);
}

const UNITS = [
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", 60_000],
  ["second", 1_000],
  ["millisecond", 1],
] as const;

/** Exact, and without abbreviations: "1 hour 30 minutes". */
function durationWords(ms: number): string {
  let rest = ms;
  const words = UNITS.flatMap(([unit, size]) => {
    const count = Math.floor(rest / size);
    rest %= size;
    return count === 0 ? [] : `${count.toLocaleString("en")} ${unit}${count === 1 ? "" : "s"}`;
  });
  return words.join(" ") || "0 seconds";
}

/** The types of the fields that take an amount. The first render does not need their parsers. */

import { durationMs, durationText, TEN_YEARS_MS } from "../../src/base/time/duration.ts";
import { parseRate, type Rate, rateText } from "../../src/base/time/rate.ts";
import { byteSize, shownBytes } from "../../src/base/values/byte-size.ts";
import { wholeNumber } from "../../src/base/values/whole-number.ts";
import type { FieldType } from "./field-types.ts";

const NAME = "The value";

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

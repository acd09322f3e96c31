/**
 * Converts a scheduler's `pattern` to a cron expression of etask with the same times. What BullMQ
 * lacks, or what its versions 5 and 6 read differently, is refused.
 */
import { invalid, unsupported } from "./refusals.ts";

interface Field {
  readonly first: number;
  readonly last: number;
  /** The names of the values, from `first` on. */
  readonly names?: readonly string[];
  /** An item that is no value or range, such as the last day of the month. */
  readonly special?: RegExp;
}

const MINUTE: Field = { first: 0, last: 59 };
const HOUR: Field = { first: 0, last: 23 };
const DAY: Field = { first: 1, last: 31, special: /^L$/ };
const MONTH: Field = {
  first: 1,
  last: 12,
  names: "jan feb mar apr may jun jul aug sep oct nov dec".split(" "),
};
const WEEKDAY: Field = {
  first: 0,
  last: 7,
  names: "sun mon tue wed thu fri sat".split(" "),
  special: /^[0-7](L|#[1-5])$/,
};
const FIELDS = [MINUTE, MINUTE, HOUR, DAY, MONTH, WEEKDAY];
const SHORTEST_MONTH = 28;

/** The nicknames that etask lacks. */
const NICKNAMES: Readonly<Record<string, string>> = {
  "@secondly": "* * * * * *",
  "@minutely": "* * * * *",
  "@weekdays": "0 0 * * 1-5",
  "@weekends": "0 0 * * 0,6",
};

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the part that is not supported. */
export function cronOf(pattern: string): string {
  if (typeof pattern !== "string") throw invalid("pattern", "a text", pattern);
  if (pattern.startsWith("@")) return NICKNAMES[pattern] ?? pattern;
  const texts = pattern.trim().split(/\s+/);
  if (texts.length !== 5 && texts.length !== 6) {
    throw invalid("pattern", "five fields, or six with seconds first", pattern);
  }
  const fields = FIELDS.slice(-texts.length);
  const lists = fields.map((field, at) => itemsOf(pattern, texts[at] as string, field));
  const [days = [], , weekdays = []] = lists.slice(-3);
  const hasBoth = ![texts.at(-3), texts.at(-1)].some((text) => text === "*" || text === "?");
  if (hasBoth) requireOneMeaning(pattern, days, weekdays);
  if (weekdays.some(stepsOverSunday)) throw ambiguous(pattern, "List the days of the week.");
  // etask takes a day that matches either field only if neither begins with a wildcard.
  const isRanged = (field: Field | undefined) => hasBoth && (field === DAY || field === WEEKDAY);
  const written = lists.map((items, at) => items.map((item) => textOf(item, isRanged(fields[at]))));
  return written.map((items) => items.join(",")).join(" ");
}

/** A part of a field between commas. */
type Item = string | Range;

interface Range {
  readonly from: number;
  readonly to: number;
  readonly step: number;
  readonly isWildcard: boolean;
}

function itemsOf(pattern: string, text: string, field: Field): Item[] {
  const numbered = text.replace(/[a-z]{3}/gi, (name) => {
    const index = field.names?.indexOf(name.toLowerCase()) ?? -1;
    return index < 0 ? name : String(field.first + index);
  });
  return numbered.split(",").map((item, _at, all) => {
    const isMixed = item.includes("#") && all.length > 1;
    const read = field.special?.test(item) && !isMixed ? item : rangeOf(item, field, all.length);
    if (read) return read;
    throw unsupported(
      `"${text}" in the pattern "${pattern}"`,
      `Use numbers from ${field.first} to ${field.last}, *, lists, rising ranges and steps.`,
    );
  });
}

function rangeOf(item: string, { first, last }: Field, itemCount: number): Range | undefined {
  const [, star, low, high, by] = /^(?:([*?])|(\d+)(?:-(\d+))?)(?:\/(\d+))?$/.exec(item) ?? [];
  const from = star ? first : Number(low);
  const to = Number(high ?? (star || by ? last : low));
  const step = Number(by ?? 1);
  if (!(first <= from && from <= to && to <= last && step >= 1)) return undefined;
  const isWhole = from === first && to === last && (star !== undefined || step === 1);
  return { from, to, step, isWildcard: isWhole && itemCount === 1 };
}

function textOf(item: Item, isRanged: boolean): string {
  if (typeof item === "string") return item;
  const { from, to, step, isWildcard } = item;
  if (step > to - from) return String(from);
  const range = isWildcard && !isRanged ? "*" : `${from}-${to}`;
  return step === 1 ? range : `${range}/${step}`;
}

function valuesOf(item: Item): (number | string)[] {
  if (typeof item === "string") return [item];
  const { from, to, step } = item;
  return Array.from({ length: Math.floor((to - from) / step) + 1 }, (_, at) => from + at * step);
}

/**
 * With both day fields, BullMQ 6 takes a day that matches either. BullMQ 5 ignores a field that
 * has as many values as there are days, and applies `#` to both.
 */
function requireOneMeaning(pattern: string, days: Item[], weekdays: Item[]): void {
  const named = weekdays.flatMap(valuesOf);
  const isWholeWeek = named.length >= 7 && named.includes(7);
  const hasNth = named.some((weekday) => String(weekday).includes("#"));
  if (days.flatMap(valuesOf).length < SHORTEST_MONTH && !isWholeWeek && !hasNth) return;
  throw ambiguous(pattern, "Write * for the day of the month or for the day of the week.");
}

/** BullMQ 5 adds Sunday to each range that ends with 7, whatever its step. */
function stepsOverSunday(item: Item): boolean {
  if (typeof item === "string") return false;
  return item.from > 0 && item.to === 7 && !valuesOf(item).includes(7);
}

function ambiguous(pattern: string, advice: string): Error {
  return unsupported(`the pattern "${pattern}", which BullMQ 5 and 6 read differently`, advice);
}

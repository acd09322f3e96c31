/**
 * The cron syntax of other tools. `?` and a step from a number, as in `5/15`, have the meaning that
 * BullMQ's cron-parser gives them. They are stored as wildcards and ranges, which every Beat reads.
 */

/** The names of the six fields, in order. */
export const FIELD_NAMES = [
  "second",
  "minute",
  "hour",
  "day of month",
  "month",
  "day of week",
] as const;

/** The name of a field, as errors show it. */
export type FieldName = (typeof FIELD_NAMES)[number];

const RANGES: Readonly<Record<FieldName, readonly [first: number, last: number]>> = {
  second: [0, 59],
  minute: [0, 59],
  hour: [0, 23],
  "day of month": [1, 31],
  month: [1, 12],
  "day of week": [0, 7],
};
const AWS_WEEKDAYS = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/** Writes a field without `?` and without steps from a number. Any other field stays as it is. */
export function standardField(text: string, name: FieldName): string {
  if (text === "?") return "*";
  // Only a wildcard also runs in the hour that a change of the clock repeats.
  if (name === "hour" && /^[0?]\/1$/.test(text)) return "*";
  const [first, last] = RANGES[name];
  // `?/2` becomes a range, because a leading `*` would change how the two day fields combine.
  return text
    .replace(/(?<=^|,)\?(?=[,/])/g, `${first}-${last}`)
    .replaceAll("?", "*")
    .replace(/(?<=^\+?|,)\w+(?=\/)/g, `$&-${last}`);
}

/** Replaces the leading `*` of a field by the range of all its values. */
export function withoutWildcard(text: string, name: FieldName): string {
  return text.replace(/^\*/, RANGES[name].join("-"));
}

/**
 * Whether these are AWS's fields: minute to year, with `?` for one of the two days. Read with
 * seconds first, a daily schedule would run every hour.
 */
export function isAwsSyntax(texts: readonly string[]): boolean {
  const [, , day, , weekday, year = ""] = texts;
  const questionMarks = texts.filter((text) => text === "?");
  const hasYear = texts.length === 6 && /^(\*|\d{4})/.test(year);
  return hasYear && questionMarks.length === 1 && (day === "?" || weekday === "?");
}

/** The five fields with the meaning of AWS's six, or `undefined` if that is not certain. */
export function fromAws(texts: readonly string[]): string | undefined {
  const [minute, hour, day, month, weekday = "", year] = texts;
  // AWS counts from Sunday as 1. Names mean the same everywhere.
  const named = weekday.replace(/(?<![#\d])\d+/g, (each) => AWS_WEEKDAYS[Number(each) - 1] ?? each);
  const isPlain = /^([?*]|[a-z]{3}(#[1-5]|([,-][a-z]{3})*))$/i.test(named);
  if (year !== "*" || !isPlain) return undefined;
  return [minute, hour, day, month, named].map((text) => (text === "?" ? "*" : text)).join(" ");
}

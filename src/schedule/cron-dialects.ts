/**
 * Handles the cron syntax of other tools, for the parser in `cron.ts`.
 *
 * - `?` and a step from a number are accepted, with the meaning that BullMQ's cron-parser gives
 *   them. They are rewritten to standard syntax before they are stored, so that every Beat can read
 *   them: `?` becomes `*`, and the minute `5/15` becomes `5-59/15`.
 * - AWS's six fields, which end in a year, are only recognized, so that the parser can reject them
 *   and suggest an equivalent.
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

/** Rewrites `?` and steps from a number in one field. A standard field is returned unchanged. */
export function standardField(text: string, name: FieldName): string {
  if (text === "?") return "*";
  // "Every hour" must become `*`, because only a wildcard also runs in the hour that is repeated
  // when daylight saving time ends.
  if (name === "hour" && /^[0?]\/1$/.test(text)) return "*";
  const [first, last] = RANGES[name];
  // In order: `?` in a list or before a step becomes the full range, any other `?` becomes `*`, and
  // `5/15` gets the field's last value. `?/2` must not start with `*`, because that would change
  // how the two day fields combine.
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
 * Whether the fields are in AWS's syntax: minute to year, with `?` in one of the two day fields.
 * etask reads six fields as starting with seconds, so a daily AWS schedule would run every hour.
 */
export function isAwsSyntax(texts: readonly string[]): boolean {
  const [, , day, , weekday, year = ""] = texts;
  const questionMarks = texts.filter((text) => text === "?");
  const hasYear = texts.length === 6 && /^(\*|\d{4})/.test(year);
  return hasYear && questionMarks.length === 1 && (day === "?" || weekday === "?");
}

/**
 * Translates AWS's six fields to five standard ones; `undefined` if that is not safely possible.
 */
export function fromAws(texts: readonly string[]): string | undefined {
  const [minute, hour, day, month, weekday = "", year] = texts;
  // AWS counts Sunday as 1 and cron as 0, so numbers become names, which mean the same in both.
  const named = weekday.replace(/(?<![#\d])\d+/g, (each) => AWS_WEEKDAYS[Number(each) - 1] ?? each);
  const isPlain = /^([?*]|[a-z]{3}(#[1-5]|([,-][a-z]{3})*))$/i.test(named);
  if (year !== "*" || !isPlain) return undefined;
  return [minute, hour, day, month, named].map((text) => (text === "?" ? "*" : text)).join(" ");
}

/**
 * Parses and validates cron expressions. The library croner does the matching. This file adds
 * errors that name the wrong field and its position, accepts some syntax of other tools
 * (`cron-dialects.ts`), and caches the parsed patterns.
 *
 * A pattern knows only wall-clock time. `cron-ticks.ts` applies time zones.
 */
import { Cron, type CronOptions } from "croner";
import { shown } from "../base/values/options.ts";
import {
  FIELD_NAMES,
  type FieldName,
  fromAws,
  isAwsSyntax,
  standardField,
  withoutWildcard,
} from "./cron-dialects.ts";
import { InvalidScheduleError } from "./schedule-errors.ts";

/**
 * A parsed cron expression. Wall-clock times are numbers: the milliseconds since the epoch that the
 * same date and time have in UTC.
 */
export interface CronPattern {
  /** The expression to store: the given one, unless it uses the syntax of `cron-dialects.ts`. */
  readonly standard: string;
  /** The first matching wall-clock time at or after `wall`; `undefined` beyond the year 9999. */
  atOrAfter(wall: number): number | undefined;
  matches(wall: number): boolean;
  /**
   * Whether the hour is a wildcard, with or without a step. Such a pattern follows elapsed time,
   * not the hours of a day.
   */
  readonly everyHour: boolean;
}

const EXPRESSION_LENGTH_MAX = 200;
const PATTERNS_MAX = 1_000;
const NICKNAMES: Readonly<Record<string, string>> = {
  "@yearly": "0 0 1 1 *",
  "@annually": "0 0 1 1 *",
  "@monthly": "0 0 1 * *",
  "@weekly": "0 0 * * 0",
  "@daily": "0 0 * * *",
  "@midnight": "0 0 * * *",
  "@hourly": "0 * * * *",
};

const patterns = new Map<string, CronPattern>();

/**
 * Parses a cron expression: five fields (minute, hour, day of month, month, day of week), six with
 * seconds first, or a nickname such as `@daily`.
 *
 * @throws InvalidScheduleError (`INVALID_SCHEDULE`) naming the wrong field and its position in the
 *   expression; also for a date that never comes.
 */
export function parseCron(expression: string): CronPattern {
  const known = patterns.get(expression);
  if (known) return known;
  const pattern = readPattern(expression);
  if (patterns.size >= PATTERNS_MAX) patterns.clear();
  patterns.set(expression, pattern);
  return pattern;
}

/** One field of an expression, with its `text` as the user wrote it. */
interface Field {
  readonly text: string;
  /** The same in standard syntax. */
  readonly standard: string;
  readonly name: FieldName;
  /** Position of its first character, from 1. */
  readonly position: number;
}

/** Parses an expression without the cache. */
function readPattern(expression: string): CronPattern {
  if (typeof expression !== "string" || expression.length > EXPRESSION_LENGTH_MAX) {
    throw new InvalidScheduleError(
      "cron",
      `cron must be a string of at most ${EXPRESSION_LENGTH_MAX} characters; got ` +
        `${shown(expression)}.`,
    );
  }
  const fields = fieldsOf(expression);
  refuseAwsSyntax(expression, fields);
  for (const field of fields) checkField(expression, field);
  const joined = fields.map(({ standard }) => standard).join(" ");
  const isStandard = fields.every(({ text, standard }) => text === standard);
  if (!isStandard) checkRewritten(expression, fields, joined);
  // As in every cron: if one of the two day fields begins with a wildcard, also with a step, a day
  // must match both.
  const domAndDow = daysOf(fields).some(({ standard }) => standard.startsWith("*"));
  const job = compile(joined, { domAndDow });
  if (job instanceof Error) throw invalidFieldError(expression, fields[0], reasonOf(job));
  if (job.nextRun(new Date(0)) === null) {
    // Fields are counted from the end, because seconds are optional: -3 is the day, -4 the hour.
    const day = fields.at(-3);
    throw invalidFieldError(expression, day, "none of the selected months has that day");
  }
  return {
    standard: isStandard ? expression : joined,
    everyHour: fields.at(-4)?.standard.startsWith("*") === true,
    // croner returns a time strictly after its argument, so start one whole second earlier.
    atOrAfter: (wall) =>
      job.nextRun(new Date(Math.ceil(wall / 1_000) * 1_000 - 1_000))?.getTime() ?? undefined,
    matches: (wall) => wall % 1_000 === 0 && job.match(new Date(wall)),
  };
}

/** Expands a nickname, and splits the expression into its five or six fields. */
function fieldsOf(expression: string): Field[] {
  const name = expression.trim().toLowerCase();
  const nickname = Object.hasOwn(NICKNAMES, name) ? NICKNAMES[name] : undefined;
  const texts = [...(nickname ?? expression).matchAll(/\S+/g)];
  if (texts.length !== 5 && texts.length !== 6) {
    const position = (texts[6]?.index ?? expression.length) + 1;
    // Seven fields suggest Quartz. A user who only removed the year would get a valid expression
    // whose weekday numbers are off by one, so the message warns of that.
    const quartz =
      " Unlike Quartz, etask has no year, and counts weekdays from Sunday as 0, not 1.";
    throw new InvalidScheduleError(
      "cron",
      "cron must have 5 fields (minute, hour, day of month, month, day of week), 6 with " +
        `seconds first, or be one of ${Object.keys(NICKNAMES).join(" ")}; got ` +
        `${shown(expression)} with ${texts.length} fields (error at position ${position}).` +
        (texts.length === 7 ? quartz : ""),
      position,
    );
  }
  return FIELD_NAMES.slice(6 - texts.length).map((name, at) => {
    const { 0: text, index } = texts[at] as RegExpExecArray;
    return { text, standard: standardField(text, name), name, position: index + 1 };
  });
}

function daysOf(fields: readonly Field[]): Field[] {
  return fields.filter(({ name }) => name.startsWith("day"));
}

function refuseAwsSyntax(expression: string, fields: readonly Field[]): void {
  const texts = fields.map(({ text }) => text);
  if (!isAwsSyntax(texts)) return;
  const same = fromAws(texts);
  const advice =
    same !== undefined && isValid(same)
      ? `For the times that it has in AWS, write ${shown(same)}.`
      : "etask has no such field, and its weekdays count from Sunday as 0, not 1.";
  throw new InvalidScheduleError(
    "cron",
    `cron ${shown(expression)} has the form of AWS, whose last field is a year. ${advice}`,
    fields.at(-1)?.position,
  );
}

function isValid(expression: string): boolean {
  try {
    readPattern(expression);
    return true;
  } catch {
    return false;
  }
}

/** Validates a field by itself, with wildcards for all others. */
function checkField(expression: string, field: Field): void {
  const errorIn = (text: string) => {
    const job = compile(FIELD_NAMES.map((name) => (name === field.name ? text : "*")).join(" "));
    return job instanceof Error ? job : undefined;
  };
  const error = errorIn(field.standard);
  if (!error) return;
  // For `70/5`, report the number 70, not the range `70-59/5` to which it was rewritten.
  const withoutSteps = field.text.replace(/(?<=\w)\/\d*/g, "");
  throw invalidFieldError(expression, field, reasonOf(errorIn(withoutSteps) ?? error));
}

/**
 * Checks an expression that was rewritten from another tool's syntax to `joined`. It must still fit
 * the length limit, and must mean the same in BullMQ and in cron. The two disagree if both day
 * fields are restricted and one of them starts with `*`.
 */
function checkRewritten(expression: string, fields: readonly Field[], joined: string): void {
  if (joined.length > EXPRESSION_LENGTH_MAX) {
    throw new InvalidScheduleError(
      "cron",
      `cron must have at most ${EXPRESSION_LENGTH_MAX} characters once its steps are written as ` +
        `ranges; got ${shown(expression)}, which then has ${joined.length}.`,
    );
  }
  const days = daysOf(fields);
  // There is no ambiguity if a day field is unrestricted, or has croner's `+` for "match both".
  if (days.some(({ standard }) => standard === "*" || standard.startsWith("+"))) return;
  const starred = days.filter(({ standard }) => standard.startsWith("*"));
  if (starred.length === 0) return;
  const either = fields.map((field) =>
    starred.includes(field) ? withoutWildcard(field.standard, field.name) : field.standard,
  );
  throw invalidFieldError(
    expression,
    starred[0],
    "BullMQ runs it on days that match either day field, and cron on days that match both. For " +
      `either, write ${shown(either.join(" "))}; for both, write ${shown(joined)}`,
  );
}

/** Compiles for UTC, because `cron-ticks.ts` applies time zones. */
function compile(expression: string, options: CronOptions = {}): Cron | Error {
  try {
    return new Cron(expression, { ...options, utcOffset: 0, mode: "5-or-6-parts", paused: true });
  } catch (error) {
    return error instanceof Error ? error : new Error(String(error));
  }
}

function reasonOf(error: Error): string {
  return error.message.replace(/^CronPattern: /, "").replace(/\.$/, "");
}

function invalidFieldError(
  expression: string,
  field: Field | undefined,
  why: string,
): InvalidScheduleError {
  const { name = "", text = "", position = 1 } = field ?? {};
  return new InvalidScheduleError(
    "cron",
    `cron ${shown(expression)} is not valid: the ${name} ${shown(text)} at position ${position}: ${why}.`,
    position,
  );
}

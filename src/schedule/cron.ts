/** Cron expressions as patterns of wall-clock time. `cron-ticks.ts` applies time zones. */
import { Cron, type CronOptions } from "croner";
import { shown } from "../base/values/options.ts";
import { InvalidScheduleError } from "./schedule-errors.ts";

/**
 * A parsed cron expression. Wall-clock times are numbers: the milliseconds since the epoch that the
 * same date and time have in UTC.
 */
export interface CronPattern {
  /**
   * The first wall-clock time at or after `wall` that matches; `undefined` beyond the year 9999.
   */
  atOrAfter(wall: number): number | undefined;
  /** Whether a wall-clock time matches. */
  matches(wall: number): boolean;
  /**
   * Whether the hour is a wildcard, with or without a step. Such a pattern follows elapsed time,
   * not the hours of a day.
   */
  readonly everyHour: boolean;
}

const FIELDS = ["second", "minute", "hour", "day of month", "month", "day of week"] as const;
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

interface Field {
  readonly text: string;
  readonly name: string;
  /** Position of its first character, from 1. */
  readonly position: number;
}

function readPattern(expression: string): CronPattern {
  if (typeof expression !== "string" || expression.length > EXPRESSION_LENGTH_MAX) {
    throw new InvalidScheduleError(
      "cron",
      `cron must be a string of at most ${EXPRESSION_LENGTH_MAX} characters; got ` +
        `${shown(expression)}.`,
    );
  }
  const fields = fieldsOf(expression);
  for (const field of fields) checkField(expression, field);
  // As in every cron: if one of the two day fields begins with a wildcard, also with a step, a day
  // must match both.
  const days = [fields.at(-3), fields.at(-1)];
  const domAndDow = days.some((field) => field?.text.startsWith("*"));
  const job = compile(fields.map(({ text }) => text).join(" "), { domAndDow });
  if (job instanceof Error) throw refusal(expression, fields[0], reasonOf(job));
  if (job.nextRun(new Date(0)) === null) {
    const day = fields.at(-3);
    throw refusal(expression, day, "none of the selected months has that day");
  }
  return patternOf(job, fields.at(-4)?.text.startsWith("*") === true);
}

function patternOf(job: Cron, everyHour: boolean): CronPattern {
  return {
    everyHour,
    atOrAfter: (wall) =>
      job.nextRun(new Date(Math.ceil(wall / 1_000) * 1_000 - 1_000))?.getTime() ?? undefined,
    matches: (wall) => wall % 1_000 === 0 && job.match(new Date(wall)),
  };
}

function fieldsOf(expression: string): Field[] {
  const name = expression.trim().toLowerCase();
  const nickname = Object.hasOwn(NICKNAMES, name) ? NICKNAMES[name] : undefined;
  const texts = [...(nickname ?? expression).matchAll(/\S+/g)];
  if (texts.length !== 5 && texts.length !== 6) {
    const position = (texts[6]?.index ?? expression.length) + 1;
    throw new InvalidScheduleError(
      "cron",
      "cron must have 5 fields (minute, hour, day of month, month, day of week), 6 with " +
        `seconds first, or be one of ${Object.keys(NICKNAMES).join(" ")}; got ` +
        `${shown(expression)} with ${texts.length} fields (error at position ${position}).`,
      position,
    );
  }
  const names = FIELDS.slice(6 - texts.length);
  return texts.map(({ 0: text, index }, field) => ({
    text,
    name: names[field] ?? "",
    position: index + 1,
  }));
}

/** Validates a field by itself, with wildcards for all others. */
function checkField(expression: string, field: Field): void {
  if (field.text.includes("?")) {
    throw refusal(expression, field, '"?" is not supported; write "*"');
  }
  const at = FIELDS.indexOf(field.name as (typeof FIELDS)[number]);
  const job = compile(FIELDS.map((_, index) => (index === at ? field.text : "*")).join(" "));
  if (job instanceof Error) throw refusal(expression, field, reasonOf(job));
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

function refusal(expression: string, field: Field | undefined, why: string): InvalidScheduleError {
  const { name = "", text = "", position = 1 } = field ?? {};
  return new InvalidScheduleError(
    "cron",
    `cron ${shown(expression)} is not valid: the ${name} ${shown(text)} at position ${position}: ${why}.`,
    position,
  );
}

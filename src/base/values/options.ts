/**
 * Validates the options that users pass to the public API. The `require…` functions throw an
 * `InvalidOptionsError` that names the option, what is allowed and what was given. For common
 * options of other task queues, the error also says what to write in etask.
 */

import { InvalidOptionsError } from "../errors.ts";
import { temporalKindOf } from "./temporal.ts";

/** Like `Partial`, but each field also takes `undefined`. */
export type Optional<Fields> = { [Name in keyof Fields]?: Fields[Name] | undefined };

/** The fields that are not `undefined`. */
export type Given<Options> = { [Name in keyof Options]: Exclude<Options[Name], undefined> };

/** A copy to spread over defaults, which an option that is `undefined` must not replace. */
export function givenIn<Options extends object>(options: Options | undefined): Given<Options> {
  const copy: Record<string, unknown> = { ...options };
  for (const name of Object.keys(copy)) if (copy[name] === undefined) delete copy[name];
  return copy as Given<Options>;
}

/** A value as shown in error messages: on one line of at most 80 characters. */
export function shown(value: unknown): string {
  const text = typeof value === "string" ? JSON.stringify(value) : describe(value);
  return text.length > 80 ? `${text.slice(0, 77)}...` : text;
}

function describe(value: unknown): string {
  const temporal = temporalKindOf(value);
  if (temporal) return `the Temporal.${temporal} ${value}`;
  if (value !== null && typeof value === "object")
    return `a value of type ${value.constructor?.name ?? "object"}`;
  return String(value);
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `value` is an integer in [min, max]. */
export function requireInteger(option: string, value: unknown, min: number, max: number): number {
  if (Number.isInteger(value) && (value as number) >= min && (value as number) <= max)
    return value as number;
  throw new InvalidOptionsError(
    `${option} must be a whole number from ${min} to ${max}; got ${shown(value)}.`,
  );
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `value` is a boolean. */
export function requireBoolean(option: string, value: unknown): boolean {
  if (typeof value === "boolean") return value;
  throw new InvalidOptionsError(`${option} must be true or false; got ${shown(value)}.`);
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `value` is one of `allowed`. */
export function requireOneOf<T extends string>(
  option: string,
  value: unknown,
  allowed: readonly T[],
): T {
  const found = allowed.find((each) => each === value);
  if (found !== undefined) return found;
  throw new InvalidOptionsError(
    `${option} must be one of ${allowed.join(", ")}; got ${shown(value)}.`,
  );
}

/**
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `value` is a string of 1 to `lengthMax`
 *   characters.
 */
export function requireText(option: string, value: unknown, lengthMax: number): string {
  if (typeof value === "string" && value.length >= 1 && value.length <= lengthMax) return value;
  const got = typeof value === "string" ? `${value.length} characters` : shown(value);
  throw new InvalidOptionsError(
    `${option} must be a string of 1 to ${lengthMax} characters; got ${got}.`,
  );
}

/**
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `given` is not an object, or has a field
 *   that is not in `known`.
 */
export function requireKnownKeys(what: string, given: object, known: readonly string[]): void {
  requireOptions(what, given, known);
  for (const key of Object.keys(given)) {
    if (known.includes(key)) continue;
    const advice = adviceForOption(key, known);
    const hint = advice === undefined ? "" : ` ${advice}`;
    throw new InvalidOptionsError(
      `${what} has no option ${shown(key)}; known options: ${known.join(", ")}.${hint}`,
    );
  }
}

/** Only the first check of {@link requireKnownKeys}, for options that are copied before that. */
export function requireOptions(what: string, given: unknown, known: readonly string[] = []): void {
  if (given !== null && typeof given === "object" && mayBeOptions(given, known)) return;
  const advice = given instanceof Promise ? " Await it first." : "";
  throw new InvalidOptionsError(
    `${what} must be an object of options; got ${shown(given)}.${advice}`,
  );
}

/**
 * A date, a promise or another instance that hides its content would pass for empty options. An
 * instance counts as options if it has fields or a getter for one, or if its class has no members.
 */
function mayBeOptions(given: object, known: readonly string[]): boolean {
  const prototype = Object.getPrototypeOf(given);
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return true;
  if (Array.isArray(given)) return false;
  if (Object.keys(given).length > 0) return true;
  if (Object.prototype.toString.call(given) !== "[object Object]") return false;
  const hasMembers = Reflect.ownKeys(prototype).some((key) => key !== "constructor");
  return !hasMembers || known.some((key) => key in given);
}

/** What to write instead of the unknown option `key`, in a call that takes the `known` ones. */
export function adviceForOption(key: string, known: readonly string[]): string | undefined {
  const fits = (needed: readonly string[]) => needed.every((each) => known.includes(each));
  // Celery spells its options like `max_retries`.
  const name = key.replace(/(?<=[a-z])_([a-z])/g, (_match, letter: string) => letter.toUpperCase());
  return OTHER_QUEUES_OPTIONS.find(([names, needed]) => names.includes(name) && fits(needed))?.[2];
}

/**
 * For a method without options; `extra` holds the arguments after its last parameter. Only a plain
 * object counts as options, because a method that is used as a callback gets an index or an event.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the first option.
 */
export function requireNoOptions(what: string, [given]: readonly unknown[]): void {
  if (!given || ![Object.prototype, null].includes(Object.getPrototypeOf(given))) return;
  const [key] = Object.keys(given);
  if (key === undefined) return;
  throw new InvalidOptionsError(`${what} has no option ${shown(key)}. Remove its last argument.`);
}

const ATTEMPTS = ["attempts", "retries", "maxAttempts", "maxRetries", "retryLimit"];
const RECURRING = ["cron", "every", "repeat", "schedule", "interval", "pattern"];
const DEDUPLICATING = ["deduplication", "singleton", "singletonKey", "jobKey", "idempotencyKey"];

/**
 * Advice for users who pass an option of another task queue. A row applies if the unknown option is
 * among its `names`, and the called function accepts all its `needed` options; the first such row
 * wins. The texts are plain literals, so that bundlers can drop the table from the dashboard's
 * browser code.
 */
const OTHER_QUEUES_OPTIONS: readonly (readonly [
  names: string[],
  needed: string[],
  advice: string,
])[] = [
  [["delay", "countdown", "startAfter"], ["in"], 'To start later, write in: "5s".'],
  [
    ["delay"],
    ["retry"],
    'For a pause between attempts, write retry: { attempts: 5, delay: "1s" }. To start later, pass in: "5s" to delay(), or call ctx.sleep before a step.',
  ],
  [["onFailure", "onFail", "onError"], ["onFailed"], "Use onFailed."],
  [["onSuccess", "onComplete", "onCompleted"], ["onFailed"], "Do that work at the end of run."],
  [
    ["name", "input", "queue", "priority", "retry", "timeout", "limit", "unique", "atMostOnce"],
    ["agent", "beforeCall"],
    "Write it as a field of the class.",
  ],
  [["eta", "runAt"], ["at", "idPrefix"], "Use at."],
  [["jobId"], ["id"], "Use id."],
  [["handler"], ["run"], "Use run."],
  [["connection"], ["store"], "Use store."],
  [ATTEMPTS, ["retry"], "Write retry: { attempts: 5 }."],
  [["backoff"], ["retry"], 'Write retry: { attempts: 5, backoff: "exponential", delay: "1s" }.'],
  [["removeOnComplete", "removeOnFail"], ["retention"], "Use retention."],
  [RECURRING, ["every", "cron"], "Use every or cron."],
  [
    RECURRING,
    ["idPrefix"],
    'For a recurring task, use defineSchedule({ name, task, cron: "0 3 * * *" }).',
  ],
  [
    RECURRING,
    ["schedules"],
    'For a recurring task, write schedules: [defineSchedule({ name, task, cron: "0 3 * * *" })].',
  ],
  [DEDUPLICATING, ["unique", "in"], "Pass the key itself, as in unique: user.id."],
  [DEDUPLICATING, ["unique", "name"], "Write unique: ({ userId }) => userId."],
  [["rateLimit", "limiter"], ["retry", "limit"], 'Write limit: { starts: "100/1m" }.'],
  [["concurrency"], ["open"], "Write open: 5."],
  [["concurrency"], ["running"], "Write running: 5."],
  [["concurrency"], ["retry", "limit"], "Write limit: { running: 5 }."],
  [["concurrency"], ["queue", "retry"], "Add limit: { running: 5 } to the task's definition."],
  [["limiter"], ["concurrency", "queues"], 'Give the task limit: { starts: "100/1m" }.'],
  [["max"], ["starts"], 'Write starts: "100/1m".'],
];

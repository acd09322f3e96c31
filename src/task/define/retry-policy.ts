/**
 * The option `retry`: its public types, its validation, and the pause before the next attempt.
 *
 * A policy has two parts. Numbers and names form a `RetryRecord`, which can be stored with a task
 * or a queue. Functions and error classes cannot be stored, so only a task's definition may have
 * them; {@link RetryPolicy} holds both parts.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import {
  requireInteger,
  requireKnownKeys,
  requireOneOf,
  shown,
} from "../../base/values/options.ts";
import { isObject } from "../records/record-schema.ts";
import type { RetryRecord } from "../records/records.ts";

/** How the pause before the next attempt grows. */
export type Backoff = "immediate" | "constant" | "linear" | "exponential";

/** How much a pause is shortened at random: not at all, by up to half, or by up to all of it. */
export type Jitter = "none" | "half" | "full";

/** The retry policy of a single enqueue or a queue. It is stored, so it holds no functions. */
export interface StoredRetryOptions {
  /**
   * The number of attempts, including the first, from 1 to 1,000. Default: those of the next policy
   * in the order step, call, definition, queue; or else 1, which means no retry.
   */
  readonly attempts?: number | undefined;
  /**
   * How the pause grows, up to `max`. `"immediate"`: no pause; `"constant"`: always `delay`;
   * `"linear"`: `delay`, then two and three times that; `"exponential"` (the default): `delay`,
   * then two and four times that.
   */
  readonly backoff?: Backoff | undefined;
  /** The first pause, from 0 to 1 day. Default 1 s. */
  readonly delay?: Duration | undefined;
  /** The longest pause, from 0 to 30 days. Default 1 h, or `delay` if that is longer. */
  readonly max?: Duration | undefined;
  /**
   * How much each pause is shortened at random: not at all (`"none"`), by up to half (`"half"`), or
   * by up to all of it (`"full"`). Default `"half"` for exponential pauses, `"none"` for others.
   */
  readonly jitter?: Jitter | undefined;
  /**
   * Names or codes of errors that are not retried, at most 32. A call or step that leaves it out
   * keeps those of the definition.
   */
  readonly noRetry?: readonly string[] | undefined;
}

/** A class of errors. */
export type ErrorClass = abstract new (...args: never[]) => Error;

/** The retry policy of a task's definition. */
export interface RetryOptions extends Omit<StoredRetryOptions, "backoff" | "noRetry"> {
  /**
   * May also be a function, which gets the number of the failed attempt, from 1, and its error. It
   * returns the next pause, from 0 to 30 days.
   */
  readonly backoff?: Backoff | ((attempt: number, error: unknown) => Duration) | undefined;
  /** May list classes of errors, as well as up to 32 names or codes, that are not retried. */
  readonly noRetry?: readonly (string | ErrorClass)[] | undefined;
  /**
   * A function that gets the error, and returns `true` to retry or `false` to fail. It is called
   * before the other options are considered, and must not be `async`.
   */
  readonly retryIf?: ((error: unknown) => boolean) | undefined;
}

/** A definition's policy: the part that can be stored, and its functions and classes. */
export interface RetryPolicy {
  readonly record: RetryRecord;
  readonly backoff?: (attempt: number, error: unknown) => Duration;
  readonly retryIf?: (error: unknown) => boolean;
  readonly noRetryClasses: readonly ErrorClass[];
}

const DAY_MS = 86_400_000;
/** The longest pause between two attempts. */
export const PAUSE_MS_MAX: number = 30 * DAY_MS;
const NO_RETRY_MAX = 32;
const MEMBERS = ["attempts", "backoff", "delay", "max", "jitter", "noRetry"];
const BACKOFFS: readonly Backoff[] = ["immediate", "constant", "linear", "exponential"];
const JITTERS: readonly Jitter[] = ["none", "half", "full"];

/**
 * Whether a definition's `retryIf` or classes in `noRetry` rule out a retry after this error.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `retryIf` returns anything but true or
 *   false; and whatever `retryIf` throws.
 */
export function refusesRetry({ retryIf, noRetryClasses }: RetryPolicy, thrown: unknown): boolean {
  if (retryIf && !returnsTrue(retryIf(thrown))) return true;
  return noRetryClasses.some((each) => thrown instanceof each);
}

/** Requires a boolean from `retryIf`. The promise of an async function would always be truthy. */
function returnsTrue(answer: unknown): boolean {
  if (typeof answer === "boolean") return answer;
  throw new InvalidOptionsError(`retry.retryIf must return true or false; got ${shown(answer)}.`);
}

/** The policy without retries. */
export const NO_RETRY: RetryRecord = resolveStoredRetry({ attempts: 1 });

/**
 * Validates a definition's policy, and separates what can be stored from functions and classes.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed.
 */
export function resolveRetry(given: RetryOptions): RetryPolicy {
  requireRetryKeys(given, [...MEMBERS, "retryIf"]);
  const { backoff, retryIf, noRetry = [], ...rest } = given;
  if (retryIf !== undefined && typeof retryIf !== "function") {
    throw new InvalidOptionsError(`retry.retryIf must be a function; got ${shown(retryIf)}.`);
  }
  if (!Array.isArray(noRetry)) throw invalidNoRetry(noRetry);
  const classes = noRetry.filter((each) => typeof each === "function");
  const names = noRetry.filter((each) => typeof each !== "function");
  const backoffFunction = typeof backoff === "function" ? backoff : undefined;
  return {
    record: resolveStoredRetry({
      ...rest,
      ...(backoffFunction || backoff === undefined ? undefined : { backoff: backoff as Backoff }),
      ...(names.length === 0 ? undefined : { noRetry: names }),
    }),
    ...(backoffFunction && { backoff: backoffFunction }),
    ...(retryIf && { retryIf }),
    noRetryClasses: classes,
  };
}

/**
 * Resolves the policy of a single enqueue or a queue. It is stored, so it holds no functions.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed.
 */
export function resolveStoredRetry(given: StoredRetryOptions): RetryRecord {
  requireRetryKeys(given, MEMBERS);
  if (typeof given.backoff === "function") {
    throw new InvalidOptionsError(
      "retry.backoff must be a name here, because it is stored. A function is only allowed in " +
        "the task's definition.",
    );
  }
  const { noRetry, jitter } = given;
  const attempts = given.attempts ?? undefined;
  const delayMs = retryDelayOf(given.delay);
  return {
    attempts: attempts === undefined ? 0 : requireInteger("retry.attempts", attempts, 1, 1_000),
    backoff: requireOneOf("retry.backoff", given.backoff ?? "exponential", BACKOFFS),
    delayMs,
    maxMs: durationMs("retry.max", given.max ?? defaultMaxMs(delayMs), 0, PAUSE_MS_MAX),
    ...(jitter === undefined ? {} : { jitter: requireOneOf("retry.jitter", jitter, JITTERS) }),
    ...(noRetry === undefined ? {} : { noRetry: requireNames(noRetry) }),
  };
}

/** `own` with the attempts of `next`, unless it has its own. An invalid value is passed on. */
export function withAttempts<Own extends RetryOptions | undefined>(
  own: Own,
  next: Pick<RetryOptions, "attempts"> | undefined,
): Own {
  const lacksAttempts = isObject(own) && own.attempts === undefined;
  return lacksAttempts && next?.attempts ? { ...own, attempts: next.attempts } : own;
}

/**
 * Converts a stored policy back to options, and applies `changes`. If `max` had its default and the
 * new `delay` is longer, `max` is raised to that delay.
 */
export function changedRetry(stored: RetryRecord, changes: StoredRetryOptions): StoredRetryOptions {
  const { attempts, delayMs, maxMs, ...rest } = stored;
  const grows = changes.delay !== undefined && maxMs === defaultMaxMs(delayMs);
  const max = grows ? Math.max(maxMs, retryDelayOf(changes.delay)) : maxMs;
  return withAttempts({ ...rest, delay: delayMs, max, ...changes }, { attempts });
}

function retryDelayOf(delay: Duration | undefined): number {
  return durationMs("retry.delay", delay ?? 1_000, 0, DAY_MS);
}

function defaultMaxMs(delayMs: number): number {
  return Math.max(3_600_000, delayMs);
}

/** Refuses unknown fields, and suggests the right spelling for `retry: 3` or `retry: true`. */
function requireRetryKeys(given: object | number | boolean, known: readonly string[]): void {
  if (typeof given === "number" || typeof given === "boolean") {
    const attempts = given === true ? 3 : given || 1;
    throw new InvalidOptionsError(
      `retry must be an object of options; got ${shown(given)}. ` +
        `Write retry: { attempts: ${attempts} }; the first attempt counts too.`,
    );
  }
  requireKnownKeys("retry", given, known);
}

function requireNames(names: unknown): readonly string[] {
  const valid = (name: unknown) => typeof name === "string" && name !== "" && name.length <= 200;
  if (Array.isArray(names) && names.length <= NO_RETRY_MAX && names.every(valid)) return names;
  throw invalidNoRetry(names);
}

function invalidNoRetry(names: unknown): InvalidOptionsError {
  return new InvalidOptionsError(
    `retry.noRetry must list at most ${NO_RETRY_MAX} error names or codes (or error classes, in ` +
      `a task's definition); got ${shown(names)}.`,
  );
}

/**
 * Milliseconds until the next attempt, or `undefined` if no attempt is left.
 *
 * `failures` is the number of failed attempts, at least 1; `chance` is a random number in [0, 1).
 */
export function retryDelayMs(
  policy: RetryRecord,
  failures: number,
  chance: number,
): number | undefined {
  if (failures >= policy.attempts) return undefined;
  const full = Math.min(policy.maxMs, fullPauseMs(policy, failures));
  switch (policy.jitter ?? (policy.backoff === "exponential" ? "half" : "none")) {
    case "none":
      return full;
    case "half":
      return Math.round(full * (1 - chance / 2));
    case "full":
      return Math.round(full * (1 - chance));
  }
}

/** The pause before `max` and jitter are applied. */
function fullPauseMs({ backoff, delayMs }: RetryRecord, failures: number): number {
  switch (backoff) {
    case "immediate":
      return 0;
    case "constant":
      return delayMs;
    case "linear":
      return delayMs * failures;
    case "exponential":
      return delayMs * 2 ** Math.min(failures - 1, 40);
  }
}

/**
 * Validates the option `limit`, and converts it to the records that are stored with a task.
 *
 * A limit restricts how many tasks run at once or start within a period. For example,
 * `{ key: ({ host }) => host, running: 2 }` allows two running tasks for each host. A limit has:
 *
 * - a name, by default the task's. Task types that use the same name share the limit;
 * - a *kind* (`running`, `unfinished`, `starts` or `ready`) and a *number*, here 2;
 * - optionally a key. Tasks are then counted separately for each value of the key.
 *
 * A `starts` limit with a `cost` is a *budget*: it adds up costs instead of counting starts.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { parseRate, type RateBounds, rateText } from "../../base/time/rate.ts";
import { SOLE_KEY, STORED_ON_DEMAND } from "../../base/values/marks.ts";
import { requireInteger, requireKnownKeys, shown } from "../../base/values/options.ts";
import { LIMIT_KEY_LENGTH_MAX, storedKey } from "../keys/key-text.ts";
import { requireTaskName } from "../keys/names.ts";
import {
  LIMIT_KINDS,
  type LimitKind,
  type LimitNumber,
  type LimitRecord,
  type LimitSettings,
} from "../records/limit-record.ts";
import type { LayoutNeed } from "../records/meta.ts";
import type { SpecRecord } from "../records/records.ts";
import { cancelsHolder, type KeyOf, type ResolvedClaim, requireKeyOfCall } from "./claim.ts";
import { valueFor } from "./input-function.ts";

/** Most limits of one task. */
export const LIMITS_MAX = 3;
/** The highest number that a limit can have, unless it is a budget. */
export const LIMIT_COUNT_MAX = 1_000;
const STARTS_BOUNDS: RateBounds = {
  countMax: LIMIT_COUNT_MAX,
  perMsMin: 100,
  perMsMax: 86_400_000,
};

/** Highest cost, and highest number of a budget. */
export const COST_MAX = 1_000_000_000_000;
const BUDGET_BOUNDS: RateBounds = { ...STARTS_BOUNDS, countMax: COST_MAX };

/** The data format that budgets need. compat(data): older versions would count each start as 1. */
export const BUDGET_LAYOUT: LayoutNeed = { feature: "the option limit.cost", layout: 2 };

/** One limit of a task: which tasks count together, and exactly one of the four numbers. */
export interface LimitOptions<In = never> {
  /**
   * Tasks with the same key count together. In a definition, it is a function of the input; if that
   * returns `undefined`, the limit does not apply. In a call, it is a string. 1 to 2,000
   * characters. Default: all tasks count together.
   */
  readonly key?: KeyOf<In> | undefined;
  /**
   * The limit's name, by which several task types share it: 1 to 100 ASCII letters, digits and
   * `_ . -`. Default: the task's name.
   */
  readonly across?: string | undefined;
  /**
   * How many tasks may run at once, from 1 to 1,000. A task that sleeps or waits for a retry does
   * not count.
   */
  readonly running?: number | undefined;
  /**
   * How many tasks may have started and not ended, from 1 to 1,000. A task that sleeps or waits for
   * a retry counts.
   */
  readonly unfinished?: number | undefined;
  /**
   * How many attempts may start within a period, as in `"100/min"`. The number is from 1 to 1,000,
   * or with `cost` up to 1,000,000,000,000. The period is from 100 ms to 1 day.
   */
  readonly starts?: string | undefined;
  /**
   * Makes `starts` a budget, in which each start counts this much, such as its tokens: a number
   * from 0 to 1,000,000,000,000, or a function that derives it from the input. It is rounded up.
   */
  readonly cost?: number | ((input: In) => number) | undefined;
  /**
   * Keys take turns, and each starts this many tasks in a row, from 1 to 1,000. It needs a `key`,
   * and does not limit how many tasks run.
   */
  readonly ready?: number | undefined;
}

/** The limits of a definition or an enqueue; `false` means none. */
export type LimitsOption<In = never> = LimitOptions<In> | readonly LimitOptions<In>[] | false;

const COST_ADVICE =
  " A definition can also take a function of the input, as in ({ tokens }) => tokens.";
const MEMBERS = ["key", "across", ...LIMIT_KINDS, "cost"];

/**
 * The limits of one enqueue: its own if it has any, else those of the task's definition.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed, or when a
 *   function that returns a key throws.
 */
export function resolveLimits(
  task: string,
  definition: LimitsOption | undefined,
  given: LimitsOption | undefined,
  input: unknown,
): readonly LimitRecord[] | undefined {
  const limits = given ?? definition;
  if (!limits) return undefined;
  const resolved = parseLimits(task, limits).flatMap(({ limit, at, ...rest }) => {
    const key = keyOf(limit.key, at, input);
    if (limit.key !== undefined && key === undefined) return [];
    const record = { ...rest, ...(key && { key }) };
    if (limit.cost === undefined) return [record];
    const cost = requireCost(`${at}.cost`, valueFor(limit.cost, `${at}.cost`, input));
    return [{ ...record, cost }];
  });
  return resolved.length === 0 ? undefined : resolved;
}

/**
 * Adds the internal limit behind `unique.again` and `unique.replace`, if the claim uses one of
 * them. The limit allows one unfinished task per key, so the new task waits until the running one
 * has ended.
 */
export function withSuccessorLimit(
  task: string,
  claim: ResolvedClaim | undefined,
  limits: readonly LimitRecord[] | undefined,
): readonly LimitRecord[] | undefined {
  // `unique.again` is resolved to a debounce with the flag `again`.
  const isAgain = claim?.kind === "debounce" && claim.again;
  if (!claim || !(isAgain || cancelsHolder(claim))) return limits;
  const what = `With ${isAgain ? "again" : "replace"}, the task name plus ".again"`;
  const name = requireTaskName(successorLimitName(task), what);
  return [{ name, key: claim.key, kind: "unfinished", count: 1 }, ...(limits ?? [])];
}

/**
 * Finds the limit that {@link withSuccessorLimit} has added to a task; `undefined` if there is
 * none.
 */
export function successorLimitOf(
  task: Pick<SpecRecord, "name" | "limits">,
): LimitRecord | undefined {
  const name = successorLimitName(task.name);
  return task.limits?.find((limit) => limit.name === name && limit.kind === "unfinished");
}

/** The name of the limit that {@link withSuccessorLimit} adds to tasks of this name. */
export function successorLimitName(task: string): string {
  return `${task}.again`;
}

/** A limit as a definition declares it: without its key and cost, but with whether it has them. */
export type DeclaredLimit = Omit<LimitRecord, "key" | "cost"> &
  Pick<LimitSettings, "keyed" | "soleKey" | "budget"> & {
    /** An app does not store it when it opens. */
    readonly isOnDemand?: true;
  };

/**
 * The limits that a definition declares.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when one is not allowed.
 */
export function declaredLimits(
  task: string,
  limits: LimitsOption | undefined,
): readonly DeclaredLimit[] {
  if (!limits) return [];
  return parseLimits(task, limits).map(({ limit: { key, cost }, at, ...parsed }) => {
    const declared: DeclaredLimit = cost === undefined ? parsed : { ...parsed, budget: true };
    if (typeof key !== "function" && key !== undefined) {
      throw new InvalidOptionsError(
        `${at}.key must be a function of the input, as in ({ customer }) => customer; got ` +
          `${shown(key)}, which would give every task the same key.`,
      );
    }
    if (declared.kind === "ready" && key === undefined) {
      throw new InvalidOptionsError(`${at}.ready requires a key: it controls how keys take turns.`);
    }
    if (key === undefined) return declared;
    const soleKey: string | undefined = Object(key)[SOLE_KEY];
    const isOnDemand: true | undefined = Object(key)[STORED_ON_DEMAND];
    return {
      ...declared,
      keyed: true,
      ...(soleKey && { soleKey }),
      ...(isOnDemand && { isOnDemand }),
    };
  });
}

/** Whether the key or cost of any limit is a function, and so must be computed for each input. */
export function limitsFollowInput(limits: LimitsOption | undefined): boolean {
  return [limits || []]
    .flat()
    .some(({ key, cost }) => typeof key === "function" || typeof cost === "function");
}

/** Whether one of the limits is a budget. */
export function hasBudget(limits: LimitsOption | undefined): boolean {
  return [limits || []].flat().some(({ cost }) => cost !== undefined);
}

/** A cost, rounded up. @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option`. */
export function requireCost(option: string, cost: unknown, advice = ""): number {
  // `|| 0` turns -0 into 0.
  if (typeof cost === "number" && cost >= 0 && cost <= COST_MAX) return Math.ceil(cost) || 0;
  throw new InvalidOptionsError(
    `${option} must be a number from 0 to ${COST_MAX}, such as a count of tokens; got ` +
      `${shown(cost)}.${advice}`,
  );
}

/** The checked arguments of `ctx.setCost`. */
export interface RealCost {
  readonly cost: number;
  readonly limit?: string | undefined;
}

/**
 * Validates the arguments of `ctx.setCost`. Returns `undefined` for NaN, which a sum of tokens
 * becomes if an API's response lacks one of the counts. That API call has already been paid for, so
 * the task must not fail because of it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export function realCostOf(
  given: unknown,
  options: Omit<RealCost, "cost"> = {},
): RealCost | undefined {
  requireKnownKeys("setCost", options, ["limit"]);
  if (Number.isNaN(given)) return undefined;
  const cost = requireCost("The cost in setCost", given);
  const { limit } = options;
  return limit === undefined ? { cost } : { cost, limit: requireTaskName(limit, "limit") };
}

/** A validated limit, whose key and cost are not computed yet. `limit` is what the user wrote. */
interface ParsedLimit extends Omit<LimitRecord, "key"> {
  readonly limit: LimitOptions;
  /** Its path in the options, for messages. */
  readonly at: string;
}

/** Validates one limit or a list of them, and gives each its name, kind and number. */
function parseLimits(
  task: string,
  given: LimitOptions | readonly LimitOptions[],
): readonly ParsedLimit[] {
  const isList = Array.isArray(given);
  const limits = (isList ? given : [given]) as readonly LimitOptions[];
  if (isList && (limits.length === 0 || limits.length > LIMITS_MAX)) {
    throw new InvalidOptionsError(
      `limit must list 1 to ${LIMITS_MAX} limits; got ${limits.length}.`,
    );
  }
  const parsed = limits.map((limit, index) => {
    const at = isList ? `limit[${index}]` : "limit";
    requireKnownKeys(at, limit, MEMBERS);
    const name = limit.across === undefined ? task : requireTaskName(limit.across, `${at}.across`);
    const { cost } = limit;
    if (cost !== undefined && limit.starts === undefined) {
      throw new InvalidOptionsError(`${at}.cost requires starts, as in starts: "90000/1m".`);
    }
    if (cost !== undefined && typeof cost !== "function") {
      requireCost(`${at}.cost`, cost, COST_ADVICE);
    }
    return { name, ...limitNumberIn(at, limit, cost !== undefined), limit, at };
  });
  for (const [index, { name }] of parsed.entries()) {
    if (parsed.findIndex((other) => other.name === name) === index) continue;
    throw new InvalidOptionsError(
      `Task ${task} has two limits named ${name}. Rename one with the "across" option.`,
    );
  }
  return parsed;
}

/**
 * Reads the kind and number of a limit. `at` is the limit's path in the options, for messages.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless exactly one kind is set, with a valid
 *   number.
 */
export function limitNumberIn(
  at: string,
  given: Partial<Record<LimitKind, unknown>>,
  isBudget = false,
): LimitNumber & { readonly kind: LimitKind } {
  const [kind, second] = LIMIT_KINDS.filter((each) => given[each] !== undefined);
  if (kind === undefined || second !== undefined) {
    const got = second === undefined ? "none" : `${kind} and ${second}`;
    throw new InvalidOptionsError(
      `${at} must have exactly one of ${LIMIT_KINDS.join(", ")}; got ${got}.`,
    );
  }
  const bounds = isBudget ? BUDGET_BOUNDS : STARTS_BOUNDS;
  if (kind === "starts") return { kind, ...parseRate(`${at}.starts`, given.starts, bounds) };
  return { kind, count: requireInteger(`${at}.${kind}`, given[kind], 1, LIMIT_COUNT_MAX) };
}

/** The text of a limit's number, as users write it. */
export function numberText({
  count,
  perMs,
}: Pick<LimitNumber, "count"> & { readonly perMs?: number | undefined }): string {
  return perMs === undefined ? String(count) : rateText({ count, perMs });
}

function keyOf(given: KeyOf<never> | undefined, at: string, input: unknown): string | undefined {
  if (given !== undefined) requireKeyOfCall(`${at}.key`, given);
  const key = valueFor(given, `${at}.key`, input);
  return key === undefined ? undefined : storedLimitKey(`${at}.key`, key);
}

/** A limit's key as it is stored. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function storedLimitKey(option: string, key: unknown): string {
  return storedKey(option, key, LIMIT_KEY_LENGTH_MAX);
}

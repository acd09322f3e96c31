/**
 * `app.limits`, with which operators read, change, pause and remove limits. A limit says how many
 * tasks may run at once, or start in a period. A limit with keys, such as one per customer, counts
 * each key separately, and a key can have its own value or pause.
 *
 * The settings of a limit are one record, which each method changes by compare-and-swap. A worker
 * can take a limited task only if that record is still as the worker read it. So a change applies
 * from the returned revision on, even before workers have seen it.
 */

import { isDeepStrictEqual } from "node:util";
import type { Runtime } from "../base/async/loop.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { type Duration, durationMs, isOptions, TEN_YEARS_MS } from "../base/time/duration.ts";
import { requireInteger, requireKnownKeys } from "../base/values/options.ts";
import type { Store } from "../store/store.ts";
import type { IfRevision } from "../task/changes/if-revision.ts";
import { type DeclaredLimit, limitNumberIn, storedLimitKey } from "../task/define/limit-options.ts";
import { requireTaskName } from "../task/keys/names.ts";
import { type AtOption, storeAsOf } from "../task/read/as-of.ts";
import type { Page } from "../task/read/page.ts";
import type { LimitNumber, LimitPause, LimitSettings } from "../task/records/limit-record.ts";
import { settingsOfAwaited } from "./limits/awaited-limit.ts";
import { storeUnlessOutdated } from "./limits/declare-limits.ts";
import {
  changeLimit,
  type LimitChange,
  LimitNotFoundError,
  readLimit,
  requireKeyed,
  requireKind,
} from "./limits/limit-settings.ts";
import { type LimitDetail, type LimitView, viewLimit, viewLimits } from "./limits/limit-view.ts";
import { endOfPause } from "./limits/pauses.ts";
import { whoAndWhy } from "./moves/cancel.ts";

/** Most keys of a limit that may have a number or a pause of their own. */
const KEYS_MAX = 1_000;

/** Which limits to list. */
export interface LimitListOptions extends AtOption {
  readonly limit?: number | undefined;
  readonly cursor?: string | undefined;
}

/** Options of `app.limits.get`. */
export interface GetLimitOptions extends AtOption {
  /** `perKey` then has this key, even if it is idle, followed by the keys that contain it. */
  readonly key?: string | undefined;
}

/** The new number of a limit; one of the four, as in the definition of a task. */
export interface SetLimitOptions extends IfRevision {
  /** Sets the number for this key only. */
  readonly key?: string;
  /** `null` with `key` removes the number of that key, so the limit's own applies again. */
  readonly running?: number | null | undefined;
  readonly unfinished?: number | null | undefined;
  readonly ready?: number | null | undefined;
  readonly starts?: string | null | undefined;
  /** Who sets it, which a finding about the limit names. Up to 100 characters. */
  readonly by?: string | undefined;
}

/** How long to pause a limit, and why. */
export interface PauseLimitOptions extends IfRevision {
  /** Default: until it is resumed. From 1 ms to 10 years. */
  readonly for?: Duration | undefined;
  /** Pauses only tasks with this key. */
  readonly key?: string;
  /** Up to 500 characters. */
  readonly reason?: string | undefined;
  /** Up to 100 characters. */
  readonly by?: string | undefined;
}

/** Which pause of a limit to end. */
export interface ResumeLimitOptions extends IfRevision {
  /** The pause of this key. Default: that of the whole limit; pauses of single keys stay. */
  readonly key?: string;
}

/** Lists, changes, pauses and removes limits. */
export class Limits {
  readonly #store: Store;
  readonly #runtime: Runtime;

  /** @internal Use `app.limits`. */
  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /** Lists the limits that apps have declared, by name; a page has 100, or `limit` up to 1,000. */
  list(options: LimitListOptions = {}): Promise<Page<LimitView>> {
    const { limit = 100, cursor, at } = checkedOptions("list", options, ["limit", "cursor", "at"]);
    return viewLimits(storeAsOf(this.#store, this.#runtime.clock, at), this.#runtime.clock.now(), {
      limit: requireInteger("limit", limit, 1, 1_000),
      cursor: cursor === undefined ? undefined : requireName(cursor),
    });
  }

  /**
   * Returns one limit, with the tasks that have its permits.
   *
   * @throws LimitNotFoundError (`LIMIT_NOT_FOUND`) when no app has declared it.
   */
  async get(limit: string, options: GetLimitOptions = {}): Promise<LimitDetail> {
    const { at, key } = checkedOptions("get", options, ["at", "key"]);
    const store = storeAsOf(this.#store, this.#runtime.clock, at);
    const found = await viewLimit(store, requireName(limit), this.#runtime.clock.now(), key);
    if (!found) throw notFound(limit);
    return found;
  }

  /** @internal The settings of a limit alone, which take one read. */
  async settings(limit: string): Promise<LimitSettings | undefined> {
    return (await readLimit(this.#store, requireName(limit))).settings;
  }

  /** @internal Stores a limit that no app stores when it opens. A number that was set stays. */
  async declare(limit: DeclaredLimit): Promise<void> {
    await storeUnlessOutdated(this.#store, limit);
  }

  /**
   * Sets the number of a limit, for all keys or for one. It applies until the code declares a
   * number that it has not had before. Tasks that run already go on. A limit that was removed is
   * stored again if tasks still wait for it.
   *
   * @throws LimitNotFoundError (`LIMIT_NOT_FOUND`) when it is not stored, and no task waits for it.
   * @throws LimitConflictError (`LIMIT_CONFLICT`) when the limit counts something else.
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
   */
  async set(limit: string, options: SetLimitOptions): Promise<LimitChange> {
    const checked = checkedOptions("set", options, SET_OPTIONS);
    const { key, by: _by, ifRevision: _ifRevision, ...values } = checked;
    const { by } = whoAndWhy(checked);
    const name = requireName(limit);
    const storedKey = key === undefined ? undefined : storedLimitKey("key", key);
    const value = parseValue(values, storedKey !== undefined);
    const withNumber = (before: LimitSettings): LimitSettings => {
      if (value) requireKind(name, value.kind, before);
      if (value && !before.budget) requireBelowPlainMaximum(values);
      if (storedKey !== undefined) {
        requireKeyed(name, storedKey, before);
        return withValueOfKey(before, storedKey, value);
      }
      if (before.soleKey !== undefined) return withValueOfKey(before, before.soleKey, value);
      // `kept` marks an earlier value set by hand, which the new one replaces.
      const { kept: _kept, ...settings } = before;
      return { ...settings, ...value };
    };
    const change = (before: LimitSettings | undefined): LimitSettings => {
      if (!before) throw notFound(name);
      const after = withNumber(before);
      if (isDeepStrictEqual({ keys: {}, ...after }, { keys: {}, ...before })) return before;
      return withAuthor(after, storedKey ?? before.soleKey ?? "", by);
    };
    try {
      return await changeLimit(this.#store, name, change, options);
    } catch (error) {
      const awaited =
        error instanceof LimitNotFoundError && (await settingsOfAwaited(this.#store, name));
      if (!awaited) throw error;
      return changeLimit(this.#store, name, (before = awaited) => change(before), options);
    }
  }

  /**
   * Stops tasks with this limit from starting, for some time or until it is resumed; running ones
   * go on. Use it to obey an HTTP 429, for example. A pause that already ends later is kept.
   */
  async pause(limit: string, options: Duration | PauseLimitOptions = {}): Promise<LimitChange> {
    const request: PauseLimitOptions = isOptions(options) ? options : { for: options };
    const { key, for: time } = checkedOptions("pause", request, PAUSE_OPTIONS);
    const name = requireName(limit);
    const storedKey = key === undefined ? "" : storedLimitKey("key", key);
    const ms = time === undefined ? undefined : durationMs("for", time, 1, TEN_YEARS_MS);
    const why = whoAndWhy(request);
    const change = (before: LimitSettings | undefined): LimitSettings => {
      if (!before) throw notFound(name);
      if (storedKey !== "") requireKeyed(name, storedKey, before);
      const at = this.#runtime.clock.now();
      const pauses = keptPauses(before, at);
      const current = Object.hasOwn(pauses, storedKey) ? pauses[storedKey] : undefined;
      if (current && ms !== undefined && endOfPause(current) >= at + ms) return before;
      const pause = { at, ...(ms !== undefined && { until: at + ms }), ...why };
      return { ...before, paused: requireFewKeys({ ...pauses, [storedKey]: pause }) };
    };
    return changeLimit(this.#store, name, change, request);
  }

  /** Lets tasks with this limit start again. */
  async resume(limit: string, options: ResumeLimitOptions = {}): Promise<LimitChange> {
    const { key } = checkedOptions("resume", options, ["key", "ifRevision"]);
    const name = requireName(limit);
    const storedKey = key === undefined ? "" : storedLimitKey("key", key);
    const change = (before: LimitSettings | undefined): LimitSettings => {
      if (!before) throw notFound(name);
      const { [storedKey]: _ended, ...others } = before.paused ?? {};
      return { ...before, paused: others };
    };
    return changeLimit(this.#store, name, change, options);
  }

  /**
   * Deletes the settings of a limit. Tasks that have it use the number from their enqueue, and the
   * next app that declares the limit stores it again.
   */
  async remove(limit: string, options: IfRevision = {}): Promise<LimitChange> {
    requireKnownKeys("remove", options, ["ifRevision"]);
    return changeLimit(this.#store, requireName(limit), () => undefined, options);
  }
}

const SET_OPTIONS = ["key", "running", "unfinished", "ready", "starts", "by", "ifRevision"];
const PAUSE_OPTIONS = ["key", "for", "reason", "by", "ifRevision"];

/**
 * Parses the new value of a limit; `undefined` if `null` removes that of a key. The limit may be a
 * budget (a rate limit with costs), so this allows the higher maximum of those.
 */
function parseValue(values: SetLimitOptions, hasKey: boolean) {
  const hasOnlyNulls = Object.values(values).every((value) => value === null);
  if (hasOnlyNulls && hasKey && Object.keys(values).length > 0) return undefined;
  // Without a key, `null` is refused as a missing value.
  return limitNumberIn("set", hasOnlyNulls ? {} : values, true);
}

function requireBelowPlainMaximum(values: SetLimitOptions): void {
  limitNumberIn("set", values);
}

function withValueOfKey(before: LimitSettings, key: string, value?: LimitNumber): LimitSettings {
  const { [key]: _replaced, ...keys } = before.keys ?? {};
  if (!value) return { ...before, keys: requireFewKeys(keys) };
  const { count, perMs } = value;
  const stored = perMs === undefined ? { count } : { count, perMs };
  return { ...before, keys: requireFewKeys({ ...keys, [key]: stored }) };
}

/** Records who has set the number of `key`, and forgets the authors of numbers that are gone. */
function withAuthor(settings: LimitSettings, key: string, by: string | undefined): LimitSettings {
  const hasNumber = (each: string) => each === "" || Object.hasOwn(settings.keys ?? {}, each);
  const authors = Object.entries({ ...settings.setBy, [key]: by }).flatMap(([each, author]) =>
    author !== undefined && hasNumber(each) ? [[each, author]] : [],
  );
  return { ...settings, setBy: Object.fromEntries(authors) };
}

function checkedOptions<T extends object>(method: string, options: T, names: readonly string[]): T {
  requireKnownKeys(method, options, names);
  return options;
}

function requireName(limit: string): string {
  return requireTaskName(limit, "The name of a limit");
}

function notFound(limit: string): LimitNotFoundError {
  return new LimitNotFoundError(
    `There is no limit ${limit}. An app stores its limits when it opens. To see them, run: ` +
      "etask limits list",
  );
}

/**
 * The pauses that stay stored, by key, with "" for the whole limit. If there is room, one that has
 * ended stays for as long as it has lasted, to explain the age of its tasks (`why/party-waits.ts`).
 */
function keptPauses({ paused = {} }: LimitSettings, now: number): Record<string, LimitPause> {
  const all = Object.entries(paused);
  const extraMs = (pause: LimitPause) => (all.length < KEYS_MAX ? endOfPause(pause) - pause.at : 0);
  return Object.fromEntries(all.filter(([, pause]) => endOfPause(pause) + extraMs(pause) > now));
}

function requireFewKeys<T>(members: Readonly<Record<string, T>>): Readonly<Record<string, T>> {
  // Tasks may pause all the keys, which must not keep an operator from pausing the whole limit.
  if (Object.keys(members).filter((key) => key !== "").length <= KEYS_MAX) return members;
  throw new InvalidOptionsError(
    `At most ${KEYS_MAX} keys of a limit can have their own value or pause. Nothing was ` +
      "changed.",
  );
}

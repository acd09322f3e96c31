/**
 * Stores the limits that tasks declare in code. An app calls `declareLimits` when it opens, and
 * `UsedLimits` does the same for limits that are given with a single enqueue.
 *
 * A limit has a kind (what it counts, such as `running` or `starts`) and a number. A `starts` limit
 * whose tasks have costs is a "budget". A limit's stored settings have the kind and number in
 * force, and under `declared` a history: the digest of the definition in the code (`hash`), and the
 * digests of the definitions that it has replaced (`superseded`).
 *
 * Several versions of the code may run at once. A definition that is new to the history is stored
 * at once. A superseded one is not, except under `--watch`; the periodic check of workers and Beats
 * restores it if they all agree on it (`declarations/rule.ts`). A number that an operator has set
 * by hand holds until the code declares a new definition, or changes the kind.
 *
 * Tasks that were enqueued with an earlier kind follow the stored one as far as possible
 * (`PermitCache.inForce`). Old and new tasks share the same permits, so together they never exceed
 * the higher number.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { publish } from "../../base/events/events.ts";
import { digestOf } from "../../base/values/digest.ts";
import type { Epoch } from "../../store/epochs.ts";
import type { Store } from "../../store/store.ts";
import { type DeclaredLimit, declaredLimits, numberText } from "../../task/define/limit-options.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { limitKey } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import type { DeclaredHistory, DefinitionFlags } from "../../task/records/declarations.ts";
import { decodeLimit } from "../../task/records/decode-limit.ts";
import type { LimitRecord, LimitSettings } from "../../task/records/limit-record.ts";
import { encodeRecord } from "../../task/records/records.ts";
import {
  type Compare,
  type Comparison,
  reportDeclarationFailure,
} from "../declarations/declaration-check.ts";
import { type DifferenceText, differenceText } from "../declarations/difference-text.ts";
import { historyWith, isSameHistory, obstacleAtOpening, withFlags } from "../declarations/rule.ts";
import { isBudget } from "./budget-cache.ts";
import { BudgetCheck } from "./budget-check.ts";
import { changeLimit, LimitConflictError, readLimit } from "./limit-settings.ts";

/** The fields that define a limit, and of which its digest is made. */
type Counting = Pick<LimitSettings, "kind" | "count" | "perMs" | "budget">;

/**
 * The limits of an app's tasks, each once.
 *
 * @throws LimitConflictError (`LIMIT_CONFLICT`) when two tasks use one name for different limits.
 */
export function limitsOfTasks(tasks: readonly RegisteredTask[]): DeclaredLimit[] {
  const limits = new Map<string, DeclaredLimit & { readonly task: string }>();
  for (const task of tasks) {
    for (const limit of declaredLimits(task.name, task.limit)) {
      const other = limits.get(limit.name);
      if (other) requireSame(other, { ...limit, task: task.name });
      limits.set(limit.name, { ...other, ...limit, task: task.name });
    }
  }
  return [...limits.values()];
}

/**
 * Stores an app's limits, unless newer ones are stored. `isNewest` says that this code is known to
 * be the newest, as under `--watch`, even if it returns to an earlier number. Returns the function
 * with which the periodic check compares these limits with the store.
 */
export async function declareLimits(
  store: Store,
  limits: readonly DeclaredLimit[],
  isNewest = false,
): Promise<Compare> {
  await Promise.all(
    limits.map(async (limit) => {
      const { declared } = (await declareLimit(store, limit, isNewest)) ?? {};
      // The flag `refused` records that the last app to open could not store its definition.
      const flags = { refused: Number(declared?.hash !== hashOf(limit)) };
      if (!declared || !withFlags(declared, flags)) return;
      await markLimit(store, limit, declared, flags).catch(reportDeclarationFailure);
    }),
  );
  return () => mapConcurrent(limits, (limit) => compareLimit(store, limit));
}

/** Reads the store as it will be after {@link declareLimits}, and writes nothing. */
export function asIfDeclared(
  store: Store,
  limits: readonly DeclaredLimit[],
  isNewest: boolean,
): Pick<Store, "get"> {
  return {
    async get(key) {
      const entry = await store.get(key);
      const limit = limits.find(({ name }) => limitKey(name) === key);
      const before = limit && entry && readOr(entry, decodeLimit);
      if (!before || obstacleIn(before, limit, isNewest)) return entry;
      return { ...entry, value: encodeRecord(withDefinition(limit, before)) };
    },
  };
}

/**
 * Whether an operator has set the limit's number: it differs from the declared definition, or is
 * marked as `kept`, because it has outlasted the return of a superseded definition.
 */
export function isSetByHand(settings: LimitSettings): boolean {
  return settings.kept === true || settings.declared?.hash !== hashOf(settings);
}

/** Stores one limit, unless a newer one is stored. Returns the settings in force. */
async function declareLimit(
  store: Store,
  limit: DeclaredLimit,
  isNewest = false,
): Promise<LimitSettings | undefined> {
  const allows = (before?: LimitSettings) => !before || !obstacleIn(before, limit, isNewest);
  const inForce = await storeLimit(store, limit, allows);
  const differs = inForce && hashOf(inForce) !== hashOf(limit);
  const obstacle = differs && obstacleIn(inForce, limit, isNewest);
  if (obstacle) reportDifference(limit, inForce, differenceText(obstacle));
  return inForce;
}

/** Why an app that opens must not store its definition of the limit; `undefined` if it may. */
function obstacleIn({ declared }: LimitSettings, limit: DeclaredLimit, isNewest: boolean) {
  return declared && !isNewest ? obstacleAtOpening({ hash: hashOf(limit) }, declared) : undefined;
}

/** Changes the flags of the stored definition, unless its history has changed from `judged`. */
async function markLimit(
  store: Store,
  { name }: DeclaredLimit,
  judged: DeclaredHistory,
  flags: DefinitionFlags,
): Promise<void> {
  await changeLimit(store, name, (before) => {
    if (!before?.declared || !isSameHistory(judged, before.declared)) return before;
    return { ...before, declared: withFlags(before.declared, flags) ?? before.declared };
  });
}

/** Reads a limit, and describes it to the periodic check (`declaration-check.ts`). */
async function compareLimit(store: Store, limit: DeclaredLimit): Promise<Comparison> {
  const { settings } = await readLimit(store, limit.name);
  const hash = hashOf(limit);
  const markRun = (judged: DeclaredHistory) => markLimit(store, limit, judged, { ran: 1 });
  return {
    key: limitKey(limit.name),
    hash,
    stored: settings?.declared,
    byOperator: settings && hashOf(settings) !== hash ? { is: "set-by-hand" } : undefined,
    restore: async (judged) => {
      await storeLimit(store, limit, (before) => isSameHistory(judged, before?.declared));
    },
    // The flag `ran` says that a worker or Beat has run with the stored definition. It only decides
    // whether a superseded definition may return, so without one it is not needed.
    markRun: settings?.declared?.superseded.length ? markRun : undefined,
    report: (text) => reportDifference(limit, settings ?? limit, text),
  };
}

/** Stores a limit if the stored settings allow it, and returns the settings in force. */
async function storeLimit(
  store: Store,
  limit: DeclaredLimit,
  allows: (before: LimitSettings | undefined) => boolean,
): Promise<LimitSettings | undefined> {
  const seen: { before?: LimitSettings | undefined; after?: LimitSettings | undefined } = {};
  await changeLimit(store, limit.name, (before) => {
    const next = allows(before) ? withDefinition(limit, before) : before;
    seen.before = before;
    seen.after = next && limit.keyed ? { ...next, keyed: true } : next;
    return seen.after;
  });
  const { before, after } = seen;
  if (before && after && kindText(before) !== kindText(after)) {
    publish("etask:limit:kind-changed", {
      limit: limit.name,
      kind: kindText(after),
      before: kindText(before),
    });
  }
  return after;
}

/** The settings after the code's definition has been stored over `before`. */
function withDefinition(limit: DeclaredLimit, before: LimitSettings | undefined): LimitSettings {
  const hash = hashOf(limit);
  const declared = historyWith(hash, before?.declared);
  if (!before) return { ...countingOf(limit), ...(limit.keyed && { keyed: true }), declared };
  if (before.declared?.hash === hash) return before;
  // Numbers that were set by hand, for the limit or for single `keys`, do not fit another kind.
  const isSameKind = kindText(before) === kindText(limit);
  const isReturning = before.declared?.superseded.includes(hash);
  if (isSameKind && isReturning && isSetByHand(before)) return { ...before, declared, kept: true };
  const { count: _count, perMs: _perMs, budget: _budget, kept: _kept, keys, ...rest } = before;
  return { ...rest, ...countingOf(limit), declared, ...(isSameKind && keys && { keys }) };
}

function reportDifference(limit: DeclaredLimit, inForce: Counting, text: DifferenceText): void {
  const numbers = { declared: numberText(limit), inForce: numberText(inForce) };
  // If both limits are budgets or neither is, the plain kinds are reported, which name the option
  // that sets the number. Otherwise the texts must show which one is the budget.
  const kinds =
    inForce.budget === limit.budget
      ? { kind: limit.kind, kindInForce: inForce.kind }
      : { kind: kindText(limit), kindInForce: kindText(inForce) };
  publish("etask:limit:superseded", { limit: limit.name, ...kinds, ...numbers, ...text });
}

function countingOf({ kind, count, perMs, budget }: Counting): Counting {
  return { kind, count, ...(perMs !== undefined && { perMs }), ...(budget && { budget }) };
}

function hashOf(limit: Counting): string {
  return digestOf(countingOf(limit));
}

function kindText({ kind, budget }: Pick<LimitSettings, "kind" | "budget">): string {
  return budget ? "starts with a cost" : kind;
}

function requireSame(
  one: DeclaredLimit & { readonly task: string },
  other: DeclaredLimit & { readonly task: string },
): void {
  const text = (limit: DeclaredLimit) => `${kindText(limit)} ${numberText(limit)}`;
  if (text(one) === text(other)) return;
  throw new LimitConflictError(
    `Tasks ${one.task} and ${other.task} declare limit ${one.name} with different values: ` +
      `${text(one)} and ${text(other)}. Use the same value in both, or rename one limit with ` +
      '"across".',
  );
}

/**
 * Stores the limits that are given with single enqueues. Each is stored once per process, and again
 * in a new "epoch", which begins when the store has lost writes, as in a restore.
 */
export class UsedLimits {
  readonly budgets: BudgetCheck = new BudgetCheck();
  readonly #store: Store;
  /** The limits that this process has stored or is storing. */
  readonly #stored = new Map<string, Promise<void>>();
  #epoch: Epoch | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  /** Stores those limits that are not stored yet, before tasks with them are enqueued. */
  async use(limits: readonly LimitRecord[] = []): Promise<void> {
    if (limits.some(isBudget)) await this.budgets.require(this.#store, limits);
    for (const limit of limits) await this.#use(limit);
  }

  #use({ name, key, kind, count, perMs, cost }: LimitRecord): Promise<void> {
    const budget = cost !== undefined;
    const id = `${name} ${kind} ${key !== undefined} ${budget}`;
    if (this.#epoch?.ended.aborted) this.#stored.clear();
    this.#epoch = this.#store.epochs?.current;
    const stored = this.#stored.get(id);
    if (stored) return stored;
    const use = async () => {
      const { settings } = await readLimit(this.#store, name);
      if (settings?.kind === kind && (settings.budget || !budget)) {
        if (key && !settings.keyed) await markKeyed(this.#store, name);
      } else {
        const number = { count, ...(perMs && { perMs }), ...(key && { keyed: true as const }) };
        await declareLimit(this.#store, { name, kind, ...number, ...(budget && { budget }) });
      }
    };
    const used = use();
    used.catch(() => this.#stored.delete(id));
    if (this.#stored.size >= NAMES_MAX) this.#stored.clear();
    this.#stored.set(id, used);
    return used;
  }
}

/** Records that tasks use the limit with keys. */
async function markKeyed(store: Store, limit: string): Promise<void> {
  await changeLimit(store, limit, (before) => before && { ...before, keyed: true });
}

/** The most limits that `UsedLimits` remembers before it starts afresh. */
const NAMES_MAX = 1_000;

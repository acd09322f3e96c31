/**
 * Stores the limits that tasks declare in code. An app calls `declareLimits` when it opens.
 *
 * A limit's settings have its kind (such as `running`) and the number in force. Under `declared`
 * they have a history of the definitions in the code, because several versions of it may run at
 * once (`declarations/rule.ts`). For example:
 *
 * 1. The code has `running: 5`, and an operator sets 8. That stays when the app opens again.
 * 2. A deploy has `running: 10`. The history does not have it, so it is stored at once.
 * 3. After a rollback, the app opens with 5. That is outdated, so 10 stays, and the history gets
 *    the flag `refused`. The periodic check restores 5 once all workers and Beats agree on it.
 *    If an operator had changed 10 to 12 meanwhile, 12 stays, and is marked as `kept`.
 *
 * Tasks that were enqueued with an earlier kind follow the stored one as far as possible
 * (`PermitCache.inForce`). Old and new tasks share the same permits, so together they never exceed
 * the higher number.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { publish } from "../../base/events/events.ts";
import { digestOf } from "../../base/values/digest.ts";
import type { Store } from "../../store/store.ts";
import { type DeclaredLimit, declaredLimits, numberText } from "../../task/define/limit-options.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { limitSettingsKey } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import type { DeclaredHistory, DefinitionFlags } from "../../task/records/declarations.ts";
import type { LimitSettings } from "../../task/records/limit-record.ts";
import { decodeLimit } from "../../task/records/limit-record.ts";
import { encodeRecord } from "../../task/records/records.ts";
import {
  type Compare,
  type Comparison,
  reportDeclarationFailure,
} from "../declarations/declaration-check.ts";
import { type DifferenceText, differenceText } from "../declarations/difference-text.ts";
import { historyWith, isSameHistory, reasonNotToStore, withFlags } from "../declarations/rule.ts";
import { changeLimit, LimitConflictError, readLimit } from "./limit-settings.ts";

type LimitOfTask = DeclaredLimit & { readonly task: string };
/** The fields that define a limit, and of which its digest is made. */
type Definition = Pick<LimitSettings, "kind" | "count" | "perMs" | "budget">;

/**
 * The limits of an app's tasks, each once.
 *
 * @throws LimitConflictError (`LIMIT_CONFLICT`) when two tasks use one name for different limits.
 */
export function limitsOfTasks(tasks: readonly RegisteredTask[]): DeclaredLimit[] {
  const limits = new Map<string, LimitOfTask>();
  for (const task of tasks) {
    for (const limit of declaredLimits(task.name, task.limit)) {
      if (limit.isOnDemand) continue;
      const other = limits.get(limit.name);
      if (other) requireSame(other, { ...limit, task: task.name });
      limits.set(limit.name, { ...other, ...limit, task: task.name });
    }
  }
  return [...limits.values()];
}

/**
 * Stores an app's limits, unless newer ones are stored. `isNewest` says that this code is known to
 * be the newest, as under `--watch`, even if it returns to an earlier number.
 */
export async function declareLimits(
  store: Store,
  limits: readonly DeclaredLimit[],
  isNewest = false,
): Promise<void> {
  await Promise.all(
    limits.map(async (limit) => {
      const { declared } = (await storeUnlessOutdated(store, limit, isNewest)) ?? {};
      // The flag `refused` records that the last app to open could not store its definition.
      const flags = { refused: Number(declared?.hash !== hashOf(limit)) };
      if (!declared || flags.refused === (declared.refused ?? 0)) return;
      await setFlags(store, limit, declared, flags).catch(reportDeclarationFailure);
    }),
  );
}

/** The function with which the periodic check compares these limits with the store. */
export function compareLimits(store: Store, limits: readonly DeclaredLimit[]): Compare {
  return () => mapConcurrent(limits, (limit) => compareLimit(store, limit));
}

/** Whether declaring `one` stores nothing that declaring `other` has not stored. */
export function isSameLimit(one: DeclaredLimit, other: DeclaredLimit): boolean {
  return one.name === other.name && one.keyed === other.keyed && hashOf(one) === hashOf(other);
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
      const limit = limits.find(({ name }) => limitSettingsKey(name) === key);
      const before = limit && entry && readOr(entry, decodeLimit);
      if (!before || outdatedBy(before, limit, isNewest)) return entry;
      return { ...entry, value: encodeRecord(withDefinition(limit, before)) };
    },
  };
}

/**
 * Whether an operator has set the limit's number: it differs from the declared definition, or is
 * marked as `kept`, because it has outlasted a rollback.
 */
export function isSetByHand(settings: LimitSettings): boolean {
  return settings.kept === true || settings.declared?.hash !== hashOf(settings);
}

/** Stores one limit, unless a newer one is stored. Returns the settings in force. */
export async function storeUnlessOutdated(
  store: Store,
  limit: DeclaredLimit,
  isNewest = false,
): Promise<LimitSettings | undefined> {
  const allows = (before?: LimitSettings) => !before || !outdatedBy(before, limit, isNewest);
  const inForce = await storeIf(store, limit, allows);
  const differs = inForce && hashOf(inForce) !== hashOf(limit);
  const difference = differs && outdatedBy(inForce, limit, isNewest);
  if (difference) reportDifference(limit, inForce, differenceText(difference));
  return inForce;
}

/** Why an app that opens must not store its definition of the limit; `undefined` if it may. */
function outdatedBy({ declared }: LimitSettings, limit: DeclaredLimit, isNewest: boolean) {
  return declared && !isNewest ? reasonNotToStore({ hash: hashOf(limit) }, declared) : undefined;
}

/** Changes the flags of the stored definition, if its history is still the `expected` one. */
async function setFlags(
  store: Store,
  { name }: DeclaredLimit,
  expected: DeclaredHistory,
  flags: DefinitionFlags,
): Promise<void> {
  await changeLimit(store, name, (before) => {
    if (!before?.declared || !isSameHistory(expected, before.declared)) return before;
    return { ...before, declared: withFlags(before.declared, flags) ?? before.declared };
  });
}

/** Reads a limit, and describes it to the periodic check (`declaration-check.ts`). */
async function compareLimit(store: Store, limit: DeclaredLimit): Promise<Comparison> {
  const { settings } = await readLimit(store, limit.name);
  const hash = hashOf(limit);
  const markRun = (expected: DeclaredHistory) => setFlags(store, limit, expected, { ran: 1 });
  return {
    key: limitSettingsKey(limit.name),
    hash,
    stored: settings?.declared,
    operatorChange: settings && hashOf(settings) !== hash ? { is: "set-by-hand" } : undefined,
    restore: async (expected) => {
      await storeIf(store, limit, (before) => isSameHistory(expected, before?.declared));
    },
    // The flag `ran` only decides whether a superseded definition may be restored.
    setRanFlag: settings?.declared?.superseded.length ? markRun : undefined,
    report: (text) => reportDifference(limit, settings ?? limit, text),
  };
}

/** Stores a limit if the stored settings allow it, and returns the settings in force. */
async function storeIf(
  store: Store,
  limit: DeclaredLimit,
  allows: (before: LimitSettings | undefined) => boolean,
): Promise<LimitSettings | undefined> {
  let before: LimitSettings | undefined;
  let after: LimitSettings | undefined;
  await changeLimit(store, limit.name, (stored) => {
    before = stored;
    after = allows(stored) ? withDefinition(limit, stored) : stored;
    // That tasks use the limit with keys is recorded even for an outdated definition.
    if (after && limit.keyed) after = { ...after, keyed: true };
    if (after && limit.soleKey) after = { ...after, soleKey: limit.soleKey };
    return after;
  });
  if (before && after && kindText(before) !== kindText(after)) {
    const kinds = { kind: kindText(after), before: kindText(before) };
    publish("etask:limit:kind-changed", { limit: limit.name, ...kinds });
  }
  return after;
}

/** The settings after the code's definition has been stored over `before`. */
function withDefinition(limit: DeclaredLimit, before: LimitSettings | undefined): LimitSettings {
  const hash = hashOf(limit);
  const declared = historyWith(hash, before?.declared);
  if (!before) return { ...definitionOf(limit), ...(limit.keyed && { keyed: true }), declared };
  if (before.declared?.hash === hash) return before;
  // Numbers that were set by hand, for the limit or for single `keys`, do not fit another kind.
  const isSameKind = kindText(before) === kindText(limit);
  const isRestored = before.declared?.superseded.includes(hash);
  if (isSameKind && isRestored && isSetByHand(before)) return { ...before, declared, kept: true };
  const { count: _count, perMs: _perMs, budget: _budget, kept: _kept, keys, ...rest } = before;
  return { ...rest, ...definitionOf(limit), declared, ...(isSameKind && keys && { keys }) };
}

function reportDifference(limit: DeclaredLimit, inForce: Definition, text: DifferenceText): void {
  const numbers = { declared: numberText(limit), inForce: numberText(inForce) };
  // If both limits are budgets or neither is, the plain kinds are reported, which name the option
  // that sets the number. Otherwise the texts must show which one is the budget.
  const kinds =
    inForce.budget === limit.budget
      ? { kind: limit.kind, kindInForce: inForce.kind }
      : { kind: kindText(limit), kindInForce: kindText(inForce) };
  publish("etask:limit:superseded", { limit: limit.name, ...kinds, ...numbers, ...text });
}

function definitionOf({ kind, count, perMs, budget }: Definition): Definition {
  return { kind, count, ...(perMs !== undefined && { perMs }), ...(budget && { budget }) };
}

function hashOf(limit: Definition): string {
  return digestOf(definitionOf(limit));
}

function kindText({ kind, budget }: Pick<LimitSettings, "kind" | "budget">): string {
  return budget ? "starts with a cost" : kind;
}

function requireSame(one: LimitOfTask, other: LimitOfTask): void {
  const text = (limit: DeclaredLimit) => `${kindText(limit)} ${numberText(limit)}`;
  if (text(one) === text(other)) return;
  throw new LimitConflictError(
    `Tasks ${one.task} and ${other.task} declare limit ${one.name} with different values: ` +
      `${text(one)} and ${text(other)}. Use the same value in both, or rename one limit with ` +
      '"across".',
  );
}

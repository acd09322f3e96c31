/**
 * Stores the limits that tasks declare in code, also while several versions of the code run.
 *
 * A stored limit keeps the digest of its declaration and the digests of those that it replaced.
 * Code with a new number replaces the stored one. Code whose number was replaced before is an old
 * version that restarts, and changes nothing. A number set by hand holds until the code declares
 * another one. A worker under `--watch` is never an old version, so its number always replaces.
 *
 * The same holds for what a limit counts. Tasks that were enqueued with the earlier kind follow the
 * stored one as far as possible (`PermitBook.inForce`). All take their permits from one pool, so
 * there are never more than the higher number.
 */

import { publish } from "../../base/events/events.ts";
import { digestOf } from "../../base/values/digest.ts";
import type { Epoch } from "../../store/epochs.ts";
import type { Store } from "../../store/store.ts";
import { type DeclaredLimit, declaredLimits, numberText } from "../../task/define/limit-options.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import type { LimitRecord, LimitSettings } from "../../task/records/limit-record.ts";
import { isBudget } from "./budget-book.ts";
import { BudgetCheck } from "./budget-check.ts";
import { changeLimit, LimitConflictError, readLimit } from "./limit-settings.ts";

const SUPERSEDED_MAX = 20;

/**
 * Stores the limits of an app's tasks, unless newer ones are stored. `isNewest` says that this code
 * is known to be the newest, even if it returns to an earlier number.
 *
 * @throws LimitConflictError (`LIMIT_CONFLICT`) when two tasks use one name for different limits;
 *   nothing is written then.
 */
export async function declareLimits(
  store: Store,
  tasks: readonly RegisteredTask[],
  isNewest = false,
): Promise<void> {
  const limits = new Map<string, DeclaredLimit & { readonly task: string }>();
  for (const task of tasks) {
    for (const limit of declaredLimits(task.name, task.limit)) {
      const other = limits.get(limit.name);
      if (other) requireSame(other, { ...limit, task: task.name });
      limits.set(limit.name, { ...other, ...limit, task: task.name });
    }
  }
  await Promise.all([...limits.values()].map((limit) => declareLimit(store, limit, isNewest)));
}

/** Stores one limit, unless a newer one is stored. */
export async function declareLimit(
  store: Store,
  limit: DeclaredLimit,
  isNewest = false,
): Promise<void> {
  const { name, kind, count, perMs, keyed, budget } = limit;
  const number = { count, ...(perMs !== undefined && { perMs }), ...(budget && { budget }) };
  const hash = digestOf({ kind, ...number });
  let inForce: Pick<LimitSettings, "kind" | "count" | "perMs" | "budget"> = limit;
  let replaced: LimitSettings | undefined;
  await changeLimit(store, name, (before): LimitSettings => {
    [inForce, replaced] = [limit, undefined];
    const mark = keyed && { keyed };
    if (!before) return { kind, ...number, ...mark, declared: { hash, superseded: [] } };
    const marked = { ...before, ...mark };
    const { declared, count: _before, perMs: _too, budget: _was, keys, ...rest } = marked;
    const { hash: stored, superseded = [] } = declared ?? {};
    if (stored === hash) return marked;
    if (!isNewest && superseded.includes(hash)) {
      inForce = before;
      return marked;
    }
    replaced = before;
    const earlier = stored === undefined ? [] : [...superseded, stored];
    const others = earlier.filter((each) => each !== hash).slice(-SUPERSEDED_MAX);
    const next = { ...rest, kind, ...number, declared: { hash, superseded: others } };
    // Numbers that were set for single keys do not fit another kind.
    return keys && kindText(before) === kindText(limit) ? { ...next, keys } : next;
  });
  if (replaced && kindText(replaced) !== kindText(limit)) {
    publish("etask:limit:kind-changed", {
      limit: name,
      kind: kindText(limit),
      before: kindText(replaced),
    });
  }
  const texts = { declared: numberText(number), inForce: numberText(inForce) };
  if (texts.declared === texts.inForce && kindText(inForce) === kindText(limit)) return;
  // Between two budgets, `kind` names the option that sets the number.
  const kinds =
    inForce.budget === budget
      ? { kind, kindInForce: inForce.kind }
      : { kind: kindText(limit), kindInForce: kindText(inForce) };
  publish("etask:limit:superseded", { limit: name, ...kinds, ...texts });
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

/** Stores limits that are given with single enqueues, each once per process and epoch. */
export class UsedLimits {
  readonly budgets: BudgetCheck = new BudgetCheck();
  readonly #store: Store;
  readonly #known = new Map<string, Promise<void>>();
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
    if (this.#epoch?.ended.aborted) this.#known.clear();
    this.#epoch = this.#store.epochs?.current;
    const known = this.#known.get(id);
    if (known) return known;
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
    used.catch(() => this.#known.delete(id));
    if (this.#known.size >= NAMES_MAX) this.#known.clear();
    this.#known.set(id, used);
    return used;
  }
}

/** Records that tasks use the limit with keys. */
async function markKeyed(store: Store, limit: string): Promise<void> {
  await changeLimit(store, limit, (before) => before && { ...before, keyed: true });
}

const NAMES_MAX = 1_000;

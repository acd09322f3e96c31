import type { Epoch } from "../../store/epochs.ts";
import type { Store } from "../../store/store.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { isBudget } from "./budget-cache.ts";
import { BudgetCheck } from "./budget-check.ts";
import { storeUnlessOutdated } from "./declare-limits.ts";
import { changeLimit, readLimit } from "./limit-settings.ts";

/** The most limits that `UsedLimits` remembers before it starts afresh. */
const REMEMBERED_MAX = 1_000;

/**
 * Stores the settings of limits that an enqueue passes as options, which no app may have declared.
 * Each is stored once per process, and again in a new epoch: after the store has lost writes.
 */
export class UsedLimits {
  readonly budgets: BudgetCheck = new BudgetCheck();
  readonly #store: Store;
  /** The limits that this process has stored or is storing. */
  readonly #writes = new Map<string, Promise<void>>();
  #epoch: Epoch | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  /** Call this before tasks with these limits are enqueued. */
  async ensureStored(limits: readonly LimitRecord[]): Promise<void> {
    if (limits.some(isBudget)) await this.budgets.require(this.#store, limits);
    for (const limit of limits) await this.#storeOnce(limit);
  }

  #storeOnce(limit: LimitRecord): Promise<void> {
    const id = `${limit.name} ${limit.kind} ${limit.key !== undefined} ${limit.cost !== undefined}`;
    if (this.#epoch?.ended.aborted) this.#writes.clear();
    this.#epoch = this.#store.epochs?.current;
    const earlier = this.#writes.get(id);
    if (earlier) return earlier;
    const write = this.#write(limit);
    write.catch(() => this.#writes.delete(id));
    if (this.#writes.size >= REMEMBERED_MAX) this.#writes.clear();
    this.#writes.set(id, write);
    return write;
  }

  /** If the stored settings count the same thing, their number stays. */
  async #write({ name, key, kind, count, perMs, cost }: LimitRecord): Promise<void> {
    const budget = cost !== undefined;
    const { settings } = await readLimit(this.#store, name);
    const isStored = settings?.kind === kind && (settings.budget || !budget);
    if (!isStored) {
      const limit = { name, kind, count, ...(perMs && { perMs }), ...(budget && { budget }) };
      await storeUnlessOutdated(this.#store, key ? { ...limit, keyed: true } : limit);
    } else if (key && !settings.keyed) {
      await changeLimit(this.#store, name, (before) => before && { ...before, keyed: true });
    }
  }
}

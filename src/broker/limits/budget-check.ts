import { InvalidOptionsError } from "../../base/errors.ts";
import { shellOption } from "../../base/text/shell-word.ts";
import type { Store } from "../../store/store.ts";
import { BUDGET_LAYOUT, numberText } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { META_KEY } from "../../task/keys/keyspace.ts";
import { limitSettingsKey } from "../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { requireLayout } from "../../task/records/meta.ts";
import { isBudget } from "./budget-cache.ts";
import { PermitCache } from "./permit-cache.ts";

/**
 * Checks an enqueue that uses a budget, which is a rate limit where each start has a cost. It
 * refuses a task that costs more than the whole budget, because that could never start. It also
 * refuses budgets in a store whose layout (its data format) is too old for them.
 */
export class BudgetCheck {
  #isLayoutChecked = false;

  /**
   * Checks the budgets among a task's limits. Reads the layout only once. Reads a limit's stored
   * settings only if the cost exceeds the amount in the code, since an operator may have raised it.
   *
   * @throws SchemaVersionError (`SCHEMA_VERSION`) if older versions may use the store;
   *   compat(data).
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for a cost above the whole budget.
   */
  async require(source: Pick<Store, "get">, limits: readonly LimitRecord[] = []): Promise<void> {
    for (const limit of limits.filter(isBudget)) {
      const meta = !this.#isLayoutChecked && (await source.get(META_KEY));
      if (meta) requireLayout(meta, [BUDGET_LAYOUT]);
      this.#isLayoutChecked = true;
      const { name, key, cost } = limit;
      if (cost <= limit.count) continue;
      // The cache works out the amount in force from the code and the stored settings.
      const cache = new PermitCache();
      cache.noteSettings(name, await source.get(limitSettingsKey(name)));
      if (!cache.isOverBudget(limit)) continue;
      const number = cache.numberOf(limit);
      const keyOption = key === undefined ? "" : ` ${shellOption("--key", keyText(key))}`;
      const error = new InvalidOptionsError(
        `limit.cost is ${cost}, but the whole budget ${name} is ${numberText(number)}, so the ` +
          "task could never start. Split the work, or raise the budget: etask limits set " +
          `${name}${keyOption} --starts ${numberText({ ...number, count: cost })}`,
      );
      // `final`: a handler that makes this call and lets the error through is not retried.
      throw Object.assign(error, { final: true });
    }
  }
}

import { InvalidOptionsError } from "../../base/errors.ts";
import { shellOption } from "../../base/text/shell-word.ts";
import type { Store } from "../../store/store.ts";
import { BUDGET_LAYOUT, numberText } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { META_KEY } from "../../task/keys/keyspace.ts";
import { limitKey } from "../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { requireLayout } from "../../task/records/meta.ts";
import { isBudget } from "./budget-cache.ts";
import { PermitCache } from "./permit-cache.ts";

/** Refuses a task that costs more than its whole budget, or whose budget old versions ignore. */
export class BudgetCheck {
  #hasLayout = false;

  /**
   * Reads the layout once, and the settings only for a cost above the number in the code.
   *
   * @throws SchemaVersionError (`SCHEMA_VERSION`) if older versions may use the store;
   *   compat(data).
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) for a cost above the whole budget.
   */
  async require(source: Pick<Store, "get">, limits: readonly LimitRecord[] = []): Promise<void> {
    for (const limit of limits.filter(isBudget)) {
      const meta = !this.#hasLayout && (await source.get(META_KEY));
      if (meta) requireLayout(meta, [BUDGET_LAYOUT]);
      this.#hasLayout = true;
      const { name, key, cost } = limit;
      if (cost <= limit.count) continue;
      const cache = new PermitCache();
      cache.set(name, await source.get(limitKey(name)));
      if (!cache.isOverBudget(limit)) continue;
      const number = cache.numberOf(limit);
      const error = new InvalidOptionsError(
        `limit.cost is ${cost}, but the whole budget ${name} is ${numberText(number)}, so the ` +
          "task could never start. Split the work, or raise the budget: etask limits set " +
          `${name}${keyOption(key)} --starts ${numberText({ ...number, count: cost })}`,
      );
      throw Object.assign(error, { final: true });
    }
  }
}

/** The option of a command that names a limit's key, with a space before it. */
export function keyOption(key: string | undefined): string {
  return key === undefined ? "" : ` ${shellOption("--key", keyText(key))}`;
}

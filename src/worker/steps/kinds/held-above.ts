/**
 * Refuses steps that would wait forever for a permit.
 *
 * If a task keeps a permit until it has ended, none of its descendant steps can get that permit, so
 * both would wait forever. So each step is told which permits its ancestors hold, and it is refused
 * if it needs a limit of which they hold all permits. It is also refused if the remaining permits
 * are held by tasks that wait for these in turn, as branches with one permit each do. Two steps
 * that start at the same moment do not see each other; `why` reports that case.
 */

import { InvalidOptionsError } from "../../../base/errors.ts";
import { isBudget } from "../../../broker/limits/budget-cache.ts";
import { BudgetCheck } from "../../../broker/limits/budget-check.ts";
import { PermitCache } from "../../../broker/limits/permit-cache.ts";
import { awaitingClaim } from "../../../broker/moves/zombie-markers.ts";
import { CircleSearch } from "../../../broker/why/why-circle.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import { StepMisusedError } from "../../../task/define/steps.ts";
import { keyText } from "../../../task/keys/key-text.ts";
import { limitKey, parsePermitKey, semaphoreOf } from "../../../task/keys/limit-keys.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { SchemaVersionError } from "../../../task/records/meta.ts";
import type { ParentRecord } from "../../../task/records/records.ts";
import type { StepsDeps, StepsHost } from "../engine/host.ts";

/**
 * The parent as recorded in a step's task, with the permits that it and all tasks above it hold.
 * A step that repeats its work passes the record that it has, whose `keyed` must stay.
 */
export function parentRecord(host: StepsHost, repeated?: ParentRecord): ParentRecord {
  const { attempt, spec } = host;
  const isKeyed = !repeated || repeated.keyed;
  const { parent, atMostOnce = parent?.atMostOnce } = spec;
  const { id, state } = attempt;
  const generation = generationOf(state);
  const own = (state.kept ?? []).map((key) => [key, id]);
  const held = { ...parent?.held, ...Object.fromEntries(own) };
  const claim = awaitingClaim(spec);
  return {
    id,
    generation,
    ...(parent && { root: parent.root ?? parent.id }),
    ...(atMostOnce && { atMostOnce }),
    ...(claim && { claim }),
    ...(isKeyed && { keyed: 1 }),
    ...(Object.keys(held).length > 0 && { held }),
  };
}

/** Checks whether steps can get their permits. */
export class PermitsAbove {
  readonly #deps: StepsDeps;
  readonly #budgets = new BudgetCheck();
  readonly #deadlocks = new Map<string, Promise<string | undefined>>();

  constructor(deps: StepsDeps) {
    this.#deps = deps;
  }

  /**
   * @throws StepMisusedError (`STEP_MISUSED`) if the tasks above a step hold all permits of a
   *   limit, or the remaining ones are held by tasks that wait for these; or if `BudgetCheck`
   *   refuses it.
   */
  async requirePermits({ name, parent, options }: EnqueueRequest): Promise<void> {
    const { limits = [] } = options.settings;
    if (limits.some(isBudget)) await this.#requireBudgets(name, limits);
    if (!parent?.held) return;
    for (const limit of limits) {
      if (limit.kind !== "unfinished") continue;
      const semaphore = semaphoreOf(limit);
      const finding =
        this.#deadlocks.get(semaphore) ?? this.#findDeadlock(limit, parent, parent.held);
      this.#deadlocks.set(semaphore, finding);
      const why = await finding;
      if (why === undefined) continue;
      throw new StepMisusedError(
        `Deadlock: the step ${name} needs the limit ${why}. Give steps a different limit from ` +
          "their parent tasks, use running instead of unfinished, or raise the limit.",
      );
    }
  }

  async #requireBudgets(step: string, limits: readonly LimitRecord[]): Promise<void> {
    try {
      await this.#budgets.require(this.#deps.store, limits);
    } catch (cause) {
      if (!(cause instanceof InvalidOptionsError || cause instanceof SchemaVersionError))
        throw cause;
      throw new StepMisusedError(`The step ${step} cannot start: ${cause.message}`, { cause });
    }
  }

  async #findDeadlock(
    limit: LimitRecord,
    parent: ParentRecord,
    held: Readonly<Record<string, string>>,
  ): Promise<string | undefined> {
    const semaphore = semaphoreOf(limit);
    const holders = Object.keys(held).filter((key) => parsePermitKey(key)?.semaphore === semaphore);
    if (holders.length === 0) return undefined;
    const { store, runtime } = this.#deps;
    const cache = new PermitCache();
    cache.set(limit.name, await store.get(limitKey(limit.name)));
    const { count } = cache.numberOf(limit);
    const whose = limit.key === undefined ? "" : ` for the key ${keyText(limit.key)}`;
    const limitText = `${limit.name}, which allows ${count} unfinished at a time${whose}`;
    if (holders.length >= count) {
      const ids = new Set(holders.map((key) => held[key]));
      return `${limitText}. It is held by ${[...ids].join(", ")} until that workflow ends`;
    }
    const isCycle = await new CircleSearch(store, runtime.clock.now()).shuts(limit, parent.id);
    return isCycle ? `${limitText}. The tasks holding it are waiting for each other` : undefined;
  }
}

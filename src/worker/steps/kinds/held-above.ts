/**
 * Refuses to start a child task that would wait forever for a permit of a limit.
 *
 * Under an `unfinished` limit, a task keeps its permit until it has ended. If a workflow holds the
 * only permit and its child needs one too, each waits for the other. So every child's record lists
 * the permits that its ancestors hold (`parent.held`), and the child is refused if they hold all
 * permits of a limit that it needs.
 *
 * It is also refused if the other permits belong to tasks that in turn wait for these ancestors, as
 * when two branches hold one permit each. Two children that start at the same moment do not see
 * each other; `etask tasks why` reports that case. A "semaphore" is the permits of one limit and
 * key.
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
 * Builds the `parent` field of a child task: the workflow's id, what the child inherits, and the
 * permits that the workflow and its ancestors hold.
 *
 * For a child that repeats the same work after a retry, pass its old field as `repeated`. Its flag
 * `keyed` must stay as it was, because it decides whether the child's HTTP requests carry its
 * idempotency key or its id.
 */
export function parentRecord(host: StepsHost, repeated?: ParentRecord): ParentRecord {
  const { attempt, spec } = host;
  const isKeyed = !repeated || repeated.keyed;
  const { parent, atMostOnce = parent?.atMostOnce } = spec;
  const { id, state } = attempt;
  const generation = generationOf(state);
  // `state.kept` has the keys of the permits that this workflow keeps until it ends.
  const ownPermits = (state.kept ?? []).map((key) => [key, id]);
  const held = { ...parent?.held, ...Object.fromEntries(ownPermits) };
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
  /**
   * The result of `#findDeadlock` by semaphore, since a map checks the same one for many inputs.
   */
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
      const search =
        this.#deadlocks.get(semaphore) ?? this.#findDeadlock(limit, parent, parent.held);
      this.#deadlocks.set(semaphore, search);
      const why = await search;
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

  /** Returns the middle of the error message if a child with this limit would deadlock. */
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

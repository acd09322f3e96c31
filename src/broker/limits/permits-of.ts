import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { sampleSize } from "../../store/sampling.ts";
import type { Store } from "../../store/store.ts";
import {
  budgetKey,
  limitKey,
  permitRange,
  semaphoreOf,
  subqueueOf,
} from "../../task/keys/limit-keys.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { ReadyRecord } from "../../task/records/records.ts";
import { BudgetWriter, type BudgetWriterDeps } from "./budget-writer.ts";
import { PermitCache, type Permits } from "./permit-cache.ts";
import { StartCosts } from "./start-costs.ts";

/** Up to this many keys of a limit are read one by one. Beyond that, all its permits are read. */
const KEYS_APART = { full: 16, small: Number.POSITIVE_INFINITY };

/** Reads the current settings and permits of some limits into a cache. */
export async function readPermitCache(
  store: Store,
  limits: readonly LimitRecord[],
): Promise<PermitCache> {
  const cache = new PermitCache();
  const keysOf = new Map<string, Set<string>>();
  for (const { name, key = "" } of limits) {
    keysOf.set(name, (keysOf.get(name) ?? new Set()).add(key));
  }
  await mapConcurrent([...keysOf], async ([name, keys]) => {
    const settings = await store.get(limitKey(name));
    cache.set(name, settings);
    const apart = keys.size <= sampleSize(store, KEYS_APART) ? [...keys] : [undefined];
    await mapConcurrent(apart, async (key) => {
      const { entries, revision } = await listAll(store, permitRange({ name, key }));
      cache.seen(revision);
      for (const entry of entries) cache.taken(entry);
    });
  });
  await mapConcurrent([...new Set(cache.budgetsOf(limits).map(semaphoreOf))], async (semaphore) => {
    const entry = await store.get(budgetKey(semaphore));
    if (entry) cache.taken(entry);
  });
  return cache;
}

/**
 * Reserves the permits to take a single task; `undefined` if the task must wait. For takers that do
 * not follow the permits all the time, such as `app.tasks.take`.
 */
export async function permitsFor(
  deps: BudgetWriterDeps,
  task: ReadyRecord,
  marginMs: number,
): Promise<Permits | undefined> {
  const [limits, now] = [openLimits(task, task), deps.runtime.clock.now()];
  if (limits.length === 0) return { guards: [], wanted: [], lent: [] };
  const cache = await readPermitCache(deps.store, limits);
  const permits = cache.reserve(limits, now, marginMs);
  return withCosts(permits, new BudgetWriter(deps, cache.budgets), task, cache.budgetsOf(limits));
}

/** Adds the costs of a task that has budgets to its reserved permits. */
export function withCosts(
  permits: Permits | undefined,
  ...[writer, task, charges]: ConstructorParameters<typeof StartCosts>
): Permits | undefined {
  if (!permits || (charges.length === 0 && !task.paid)) return permits;
  return { ...permits, costs: new StartCosts(writer, task, charges) };
}

/** Tells for each waiting task whether its limits would let it start, if it were the only one. */
export type MayStart = (tasks: readonly (readonly LimitRecord[])[]) => Promise<readonly boolean[]>;

/** Answers for the time `now`. Tasks with the same limits are checked once. */
export function mayStartAt(store: Store, now: number): MayStart {
  const answers = new Map<string, boolean>();
  return async (tasks) => {
    const subqueues = tasks.map(
      (limits) => `${subqueueOf(limits)} ${limits.map(({ cost }) => cost)}`,
    );
    const unknown = new Map(
      tasks.flatMap((limits, index) => {
        const subqueue = subqueues[index] as string;
        return answers.has(subqueue) ? [] : [[subqueue, limits] as const];
      }),
    );
    const cache = await readPermitCache(store, [...unknown.values()].flat());
    for (const [subqueue, limits] of unknown)
      answers.set(subqueue, cache.obstacle(limits, now) === undefined);
    return subqueues.map((subqueue) => answers.get(subqueue) === true);
  };
}

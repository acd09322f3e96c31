/**
 * Answers questions about limits for callers that do not watch them all the time, as a worker does.
 * Each function reads the current state of a few limits into a new `PermitCache`, and asks that.
 *
 * A task needs a permit of each of its limits to start. A budget is a rate limit with costs, and
 * has a record of costs in place of permits. `semaphoreOf` names a limit together with one of its
 * keys.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { sampleSize } from "../../store/sampling.ts";
import type { Store } from "../../store/store.ts";
import {
  budgetKey,
  limitSettingsKey,
  permitRange,
  semaphoreOf,
  subqueueOf,
} from "../../task/keys/limit-keys.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { ReadyRecord } from "../../task/records/records.ts";
import type { BudgetLimit } from "./budget-cache.ts";
import { BudgetWriter, type BudgetWriterDeps } from "./budget-writer.ts";
import { PermitCache, type Permits } from "./permit-cache.ts";
import { StartCosts } from "./start-costs.ts";

/**
 * If more keys of a limit are needed, all its permits are read at once. `small` applies to the
 * periodic diagnosis.
 */
const KEY_READS_MAX = { full: 16, small: Number.POSITIVE_INFINITY };

const NO_PERMITS: Permits = { guards: [], wanted: [], lent: [] };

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
    const settings = await store.get(limitSettingsKey(name));
    cache.noteSettings(name, settings);
    // The key `undefined` gives the range of all permits of the limit.
    const keysToRead = keys.size <= sampleSize(store, KEY_READS_MAX) ? [...keys] : [undefined];
    await mapConcurrent(keysToRead, async (key) => {
      const { entries, revision } = await listAll(store, permitRange({ name, key }));
      cache.advanceTo(revision);
      for (const entry of entries) cache.noteEntry(entry);
    });
  });
  await mapConcurrent([...new Set(cache.budgetsOf(limits).map(semaphoreOf))], async (semaphore) => {
    const entry = await store.get(budgetKey(semaphore));
    if (entry) cache.noteEntry(entry);
  });
  return cache;
}

/**
 * Chooses the permits with which to take a single task, as `app.tasks.take` does; `undefined` if
 * the task must wait. For rate limits, its start is dated `marginMs` in the future.
 */
export async function permitsFor(
  deps: BudgetWriterDeps,
  task: ReadyRecord,
  marginMs: number,
): Promise<Permits | undefined> {
  // The ready entry has both the task's limits and the permits that it has kept from an earlier
  // attempt. `limitsToPass` returns the limits for which it still needs one.
  const limits = limitsToPass(task, task);
  if (limits.length === 0) return NO_PERMITS;
  const now = deps.runtime.clock.now();
  const cache = await readPermitCache(deps.store, limits);
  const permits = cache.reserve(limits, now, marginMs);
  return withCosts(permits, new BudgetWriter(deps, cache.budgets), task, cache.budgetsOf(limits));
}

/**
 * Adds to a task's permits the object that tracks its payments to budgets. That is needed if it has
 * budgets to pay (`charges`), or has paid some in an earlier attempt (`paid`).
 */
export function withCosts(
  permits: Permits | undefined,
  writer: BudgetWriter,
  task: Partial<ReadyRecord>,
  charges: readonly BudgetLimit[],
): Permits | undefined {
  if (!permits || (charges.length === 0 && !task.paid)) return permits;
  return { ...permits, costs: new StartCosts(writer, task, charges) };
}

/** Gets the limits of waiting tasks. Tells for each whether it could start if it were alone. */
export type MayStart = (tasks: readonly (readonly LimitRecord[])[]) => Promise<readonly boolean[]>;

/** Creates a `MayStart` that checks tasks with the same limits, keys and costs only once. */
export function mayStartAt(store: Store, now: number): MayStart {
  const answers = new Map<string, boolean>();
  return async (tasks) => {
    const unanswered = new Map<string, readonly LimitRecord[]>();
    const memoKeys = tasks.map((limits) => {
      const memoKey = `${subqueueOf(limits)} ${limits.map(({ cost }) => cost)}`;
      if (!answers.has(memoKey)) unanswered.set(memoKey, limits);
      return memoKey;
    });
    const cache = await readPermitCache(store, [...unanswered.values()].flat());
    for (const [memoKey, limits] of unanswered) answers.set(memoKey, !cache.obstacle(limits, now));
    return memoKeys.map((memoKey) => answers.get(memoKey) === true);
  };
}

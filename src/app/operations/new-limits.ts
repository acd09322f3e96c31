/**
 * Finds the limits whose settings an operation would store. A task carries its limits, and the
 * producer or a worker stores those that the store lacks.
 */

import { readLimit } from "../../broker/limits/limit-settings.ts";
import { type LimitsOption, onceMoreName, resolveLimits } from "../../task/define/limit-options.ts";
import { requireTaskName } from "../../task/keys/names.ts";
import type { LimitRecord, LimitSettings } from "../../task/records/limit-record.ts";
import type { App } from "../app.ts";
import type { OperationInput } from "./operation.ts";

/** The first limit that the tasks of an enqueue or a schedule would create or change. */
export async function newLimitOf(
  app: App,
  input: OperationInput,
): Promise<LimitRecord | undefined> {
  const task = requireTaskName(input.task ?? input.name);
  const items: readonly OperationInput[] = Array.isArray(input.items) ? input.items : [];
  const limits = [input, ...items].flatMap((options) => limitsGiven(app, task, options));
  const stored = new Map<string, LimitSettings | undefined>();
  for (const limit of limits) {
    const { name, kind, key } = limit;
    if (!stored.has(name)) stored.set(name, (await readLimit(app.checkedStore, name)).settings);
    const settings = stored.get(name);
    if (settings?.kind !== kind || (key !== undefined && !settings.keyed)) return limit;
    if (limit.cost !== undefined && !settings.budget) return limit;
  }
  return undefined;
}

function limitsGiven(app: App, task: string, options: OperationInput): readonly LimitRecord[] {
  const limits = resolveLimits(task, undefined, options.limit as LimitsOption, undefined) ?? [];
  const { again, replace, key } = Object(options.unique);
  // For a defined task, the user chooses neither the name nor the number of this limit.
  if (!(again || replace) || app.registry.find(task)) return limits;
  return [...limits, { name: onceMoreName(task), key, kind: "unfinished", count: 1 }];
}

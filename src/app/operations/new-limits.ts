/**
 * Lets the HTTP API check whether an enqueue or a new schedule would create a limit as a side
 * effect, which needs the right `configure`.
 *
 * A task carries its limits, such as "10 running per customer", and the producer or a worker stores
 * the settings of any limit that the store lacks. So a caller who may only enqueue could otherwise
 * configure limits.
 */

import { readLimit } from "../../broker/limits/limit-settings.ts";
import {
  type LimitsOption,
  resolveLimits,
  successorLimitName,
} from "../../task/define/limit-options.ts";
import { requireTaskName } from "../../task/keys/names.ts";
import type { LimitRecord, LimitSettings } from "../../task/records/limit-record.ts";
import type { App } from "../app.ts";
import type { OperationInput } from "./operation.ts";

/**
 * The first limit in the operation's input that the stored settings do not cover; `undefined` if
 * there is none. A limit is not covered if it is missing or of another kind, or if it has a key or
 * a cost and the stored one does not.
 */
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

/**
 * The limits that the options of one enqueue imply. Besides those in `limit`, `unique` with `again`
 * or `replace` adds the limit `{task}.again`, which makes a task wait for its predecessor.
 */
function limitsGiven(app: App, task: string, options: OperationInput): readonly LimitRecord[] {
  const limits = resolveLimits(task, undefined, options.limit as LimitsOption, undefined) ?? [];
  const { again, replace, key } = Object(typeof options.unique === "object" ? options.unique : {});
  // That limit is harmless if the app defines the task: the caller then chooses neither its name
  // nor its count.
  if (!(again || replace) || app.registry.find(task)) return limits;
  return [...limits, { name: successorLimitName(task), key, kind: "unfinished", count: 1 }];
}

/**
 * The dashboard's list of limits, and the details of one limit with the first tasks that wait for
 * it.
 */

import { viewLimit, viewLimits } from "../../broker/limits/limit-view.ts";
import { whyLimit } from "../../broker/why/why-limit.ts";
import type { LimitAnswer, LimitList } from "../../client/contract.ts";
import { readLabels } from "../../task/read/label.ts";
import { readMinutes } from "../../task/read/read-statistics.ts";
import { NotFound } from "../refusal.ts";
import { asSent, momentOf, readShownTask, type View, type ViewDeps } from "./view.ts";

const LIMITS_MAX = 200;
const LATELY_MS = 900_000;

/** `GET api/limits` */
export const LIMITS: View = {
  right: "read",
  read: async (deps) => {
    const { store, now } = deps;
    const { items, cursor } = await viewLimits(store, now, { limit: LIMITS_MAX });
    return {
      rows: asSent(items),
      more: cursor !== undefined,
      ...momentOf(deps),
    } satisfies LimitList;
  },
};

/** `GET api/limit?name=&key=` */
export const LIMIT: View = {
  right: "read",
  read: async (deps) => {
    const { store, now, query } = deps;
    const name = query.get("name") ?? "";
    const found = await viewLimit(store, name, now, query.get("key") || undefined);
    if (!found) throw new NotFound(`There is no limit ${name}.`);
    const { first, reason } = await whyLimit(store, now, name);
    const labels = await readLabels(first, (id) => readShownTask(deps, id));
    return {
      limit: asSent(found),
      first: first.map((task) => ({ ...asSent(task), label: labels.get(task.id) })),
      reason,
      runMs: await meanRunMs(deps, new Set(first.map((task) => task.name))),
      ...momentOf(deps),
    } satisfies LimitAnswer;
  },
};

/** How long attempts at these tasks ran lately; `undefined` if none has ended. */
async function meanRunMs(deps: ViewDeps, names: ReadonlySet<string>): Promise<number | undefined> {
  if (names.size === 0) return undefined;
  const { kinds } = await readMinutes(deps.store, deps.now - LATELY_MS, deps.now);
  const ran = kinds.filter(({ name }) => names.has(name)).map((kind) => kind.ran);
  const count = ran.flatMap(({ counts }) => counts).reduce((sum, each) => sum + each, 0);
  return count === 0 ? undefined : ran.reduce((sum, { sumMs }) => sum + sumMs, 0) / count;
}

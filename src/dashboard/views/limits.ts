/**
 * The dashboard's list of limits, and the details of one limit with the first tasks that wait for
 * it.
 *
 * A `View` is one read-only route of the dashboard: `right` is the permission that it needs,
 * `fresh` is how many milliseconds its response may be cached, and `momentOf` adds the revision and
 * time of the data.
 */

import { viewLimit, viewLimits } from "../../broker/limits/limit-view.ts";
import { whyLimit } from "../../broker/why/why-limit.ts";
import type { LimitAnswer, LimitList } from "../../client/contract.ts";
import type { Store } from "../../index.ts";
import { readMinutes } from "../../task/read/read-statistics.ts";
import { NotFound } from "../refusal.ts";
import { momentOf, type View } from "./view.ts";

const LIMITS_MAX = 200;
const LATELY_MS = 900_000;

/** `GET api/limits` */
export const LIMITS: View = {
  right: "read",
  fresh: 1_000,
  read: async (deps) => {
    const { store, now } = deps;
    const { items, cursor } = await viewLimits(store, now, { limit: LIMITS_MAX });
    const rows = items as unknown as LimitList["rows"];
    return { rows, more: cursor !== undefined, ...momentOf(deps) } satisfies LimitList;
  },
};

/** `GET api/limit?name=` */
export const LIMIT: View = {
  right: "read",
  fresh: 1_000,
  read: async (deps) => {
    const { store, now, query } = deps;
    const name = query.get("name") ?? "";
    const found = await viewLimit(store, name, now);
    if (!found) throw new NotFound(`There is no limit ${name}.`);
    const { first, reason } = await whyLimit(store, now, name);
    return {
      limit: found as unknown as LimitAnswer["limit"],
      first: first as unknown as LimitAnswer["first"] & object,
      reason,
      runMs: await meanRunMs(store, now, new Set(first.map((task) => task.name))),
      ...momentOf(deps),
    } satisfies LimitAnswer;
  },
};

/** How long attempts at these tasks ran lately; `undefined` if none has ended. */
async function meanRunMs(
  store: Store,
  now: number,
  names: ReadonlySet<string>,
): Promise<number | undefined> {
  if (names.size === 0) return undefined;
  const { kinds } = await readMinutes(store, now - LATELY_MS, now);
  const ran = kinds.filter(({ name }) => names.has(name)).map((kind) => kind.ran);
  const count = ran.flatMap(({ counts }) => counts).reduce((sum, each) => sum + each, 0);
  return count === 0 ? undefined : ran.reduce((sum, { sumMs }) => sum + sumMs, 0) / count;
}

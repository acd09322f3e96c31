import type { Store } from "../../store/store.ts";
import { keyText } from "../../task/key-text.ts";
import type { LimitRecord } from "../../task/limit-record.ts";
import { holdersOf } from "./limit-holders.ts";
import { because, type WhyReason } from "./reason.ts";
import { whyLimited } from "./why-limited.ts";

/**
 * Why a task that is `unique` with `again` waits for another one with its key. It does so by a
 * limit of 1, and raising that is no remedy: two tasks with one unique key would run at once.
 */
export async function whyOnceMore(
  store: Store,
  now: number,
  id: string,
  limit: LimitRecord,
): Promise<readonly WhyReason[]> {
  const reasons = await whyLimited(store, now, { id, limits: [limit], before: 0 });
  if (reasons.every(({ code }) => code !== "limit")) return reasons;
  const [first] = await holdersOf(store, limit);
  const whose = first === undefined ? "the current run" : first;
  const text =
    `It runs once more after ${whose} has ended: only one task with key ` +
    `${keyText(limit.key ?? "")} runs at a time`;
  return [because("limit", text, first && `etask tasks why ${first}`)];
}

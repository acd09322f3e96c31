import {
  type LimitNumber,
  type LimitRecord,
  type LimitSettings,
  numberFor,
} from "../../task/records/limit-record.ts";
import { isSetByHand } from "./declare-limits.ts";

/**
 * Whether a person has set a number that allows less than the task's own, from its code. Returns
 * who, if that is recorded. Programs set the numbers of keys as a routine, as for the plans of
 * customers, so such a number counts only if it has an author.
 */
export function loweredByHand(
  settings: LimitSettings | undefined,
  limit: LimitRecord,
): { readonly by: string | undefined } | undefined {
  // With `soleKey`, the task's own number stands for no limit.
  if (settings?.kind !== limit.kind || settings.soleKey !== undefined) return undefined;
  const { key = "" } = limit;
  const number = numberFor(settings, key);
  if (rateOf(number) >= rateOf(limit)) return undefined;
  const isOfKey = number !== settings;
  const by = new Map(Object.entries(settings.setBy ?? {})).get(isOfKey ? key : "");
  const isByHand = isOfKey ? by !== undefined : isSetByHand(settings);
  return isByHand ? { by } : undefined;
}

function rateOf({ count, perMs = 1 }: LimitNumber): number {
  return count / perMs;
}

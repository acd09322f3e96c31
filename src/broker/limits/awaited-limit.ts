import type { Store } from "../../store/store.ts";
import { subqueuesWithLimits } from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import type { LimitSettings } from "../../task/records/limit-record.ts";
import { setsWithLimit } from "./subqueue-sample.ts";

/**
 * Settings for a limit that was removed, from the record that a waiting task has of it;
 * `undefined` if no task in a queue has the limit.
 */
export async function settingsOfAwaited(
  store: Store,
  name: string,
): Promise<LimitSettings | undefined> {
  for (const { queue, names } of await setsWithLimit(store, name)) {
    const [first] = (await store.range(subqueuesWithLimits(queue, names), { limit: 1 })).entries;
    const limit = first && readOr(first, decodeReady)?.limits?.find((each) => each.name === name);
    if (!limit) continue;
    const { kind, count, perMs, key, cost } = limit;
    return {
      kind,
      count,
      ...(perMs !== undefined && { perMs }),
      ...(cost !== undefined && { budget: true }),
      ...(key !== undefined && { keyed: true }),
    };
  }
  return undefined;
}

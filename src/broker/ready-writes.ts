import type { Part, Write } from "../store/part.ts";
import type { PartResult, Revision } from "../store/store.ts";
import { PREFIX } from "../task/keys/families.ts";
import { isSubqueueKey } from "../task/keys/limit-keys.ts";

/** The revision at which a commit last put a task into a queue; 0 if it put none there. */
export function readiedAt(parts: readonly Part[], results: readonly PartResult[]): Revision {
  const last = results.findLast(({ applied }, at) => applied && parts[at]?.writes.some(isReady));
  return last?.revision ?? 0;
}

function isReady({ op, key }: Write): boolean {
  return op === "put" && (key.startsWith(PREFIX.ready) || isSubqueueKey(key));
}

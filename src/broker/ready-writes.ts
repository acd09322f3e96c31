import type { Part, Write } from "../store/part.ts";
import type { PartResult, Revision } from "../store/store.ts";
import { PREFIX } from "../task/keys/families.ts";
import { isSubqueueKey } from "../task/keys/limit-keys.ts";

/**
 * The revision at which a commit made a task pending; 0 if it made none pending. An app uses this
 * to remember its own latest enqueue for its workers.
 */
export function readiedAt(parts: readonly Part[], results: readonly PartResult[]): Revision {
  const last = results.findLast(
    ({ applied }, at) => applied && parts[at]?.writes.some(isReadyEntryPut),
  );
  return last?.revision ?? 0;
}

/** Whether a write lists a task in a queue, or in a subqueue of tasks with limits. */
function isReadyEntryPut({ op, key }: Write): boolean {
  return op === "put" && (key.startsWith(PREFIX.ready) || isSubqueueKey(key));
}

/** Keys by which workers tell each other that they have no free slot. */
import { digestOf } from "../../base/values/digest.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** The busy flags of the workers that serve exactly these queues, or of all workers. */
export function fullRange(queues?: readonly string[]): KeyRange {
  if (!queues) return prefixRange(PREFIX.full);
  return prefixRange(`${PREFIX.full}${digestOf(queues.toSorted()).slice(0, 8)}/`);
}

/** `full/{digest of its queues}/{worker}`: on the worker's lease. */
export function fullKey(worker: string, queues: readonly string[]): string {
  return `${fullRange(queues).start}${worker}`;
}

/** The worker in a {@link fullKey}. */
export function workerOfFullKey(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

/**
 * Builds the keys of *busy flags*, by which a worker tells the others that it has no free slot. The
 * flags are grouped by a digest of the worker's queues, so that one range holds the flags of all
 * workers that serve the same queues.
 */
import { digestOf } from "../../base/values/digest.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** The busy flags of the workers that serve exactly these queues, or of all workers. */
export function busyFlagRange(queues?: readonly string[]): KeyRange {
  if (!queues) return prefixRange(PREFIX.full);
  return prefixRange(`${PREFIX.full}${digestOf(queues.toSorted()).slice(0, 8)}/`);
}

/** `full/{digest of its queues}/{worker}`: a worker's busy flag. It is deleted with its lease. */
export function busyFlagKey(worker: string, queues: readonly string[]): string {
  return `${busyFlagRange(queues).start}${worker}`;
}

/** The worker in a {@link busyFlagKey}. */
export function workerOfBusyFlag(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

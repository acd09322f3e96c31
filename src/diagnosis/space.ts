/**
 * The health check of a store with a size quota, such as etcd. It warns when half of the quota is
 * used, and reports an error once new tasks are refused. If the Beat lacks permission to compact
 * the store's history, it also checks that something else does so.
 */

import { mebibytes } from "../base/text/mebibytes.ts";
import { isOverdue, readDenied } from "../beat/denied-compaction.ts";
import { isFileNearQuota, OPEN_SHARE } from "../broker/space/admission.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import type { Store } from "../store/store.ts";
import { type StoreUsage, usedShare } from "../store/upkeep.ts";
import { ADMISSION_KEY } from "../task/keys/keyspace.ts";
import { error, type Finding, ok, warning } from "./finding.ts";

const FILLING_SHARE = 0.5;
/** Below this share of the used space, removing all tasks would not help. */
const MINOR_SHARE = 0.1;

const FREED = "Space is freed as finished tasks are removed and history is compacted";
const NOT_FREED = "The Beat's user may not compact, so only root can free the space of history";

/** What decides the space that tasks take. */
export const SPACE_OF_TASKS =
  "Retention and the queues' keep limits bound the space of ended tasks";
/** Where etcd's quota is set. */
export const QUOTA_FLAG = "The quota is each member's --quota-backend-bytes";

/**
 * Checks whether the store accepts new tasks, how full it is, and who compacts it if the Beat may
 * not. Empty for a store that manages its own space.
 */
export async function checkSpace(store: Store, now: number): Promise<Finding[]> {
  const isRefusing = (await store.get(ADMISSION_KEY)) !== undefined;
  const usage = await store.upkeep?.usage();
  const isFilling = usage !== undefined && usage.usedBytes > FILLING_SHARE * usage.quotaBytes;
  const ownBytes = isFilling || isRefusing ? await store.upkeep?.sharing?.ownBytes() : undefined;
  const denied = await readDenied(store);
  const space = spaceFindings(usage, isRefusing, ownBytes, denied !== undefined);
  if (!denied) return space;
  // The record names a revision that the Beat could not compact; `kept` says that it still exists.
  // If others have compacted before, they get some time to do so again.
  const isAwaited = denied.by === "others" && !isOverdue(denied, { now, isHalfFull: isFilling });
  return [...space, compactionFinding(denied.kept && !isAwaited, denied.at, now)];
}

function compactionFinding(isNeglected: boolean, since: number, now: number): Finding {
  const lacksPermission = "the Beat's user lacks permission to compact the store";
  if (!isNeglected) return ok("history", `${lacksPermission}, but something else compacts it`);
  const age = Math.max(0, now - since);
  const headline =
    `${lacksPermission}, and nothing has compacted it for ` +
    `${Math.floor(age / 60_000)} min: the store will fill up`;
  const details = ["The flag for auto-compaction is --auto-compaction-retention=5m"];
  return warning("not-compacted", { headline, details }, OPERATING_STEPS.enableCompaction());
}

/**
 * The findings about the used space, and about whether new tasks are refused. `ownBytes` is the
 * size of the namespace, if it is known. `isDenied`: the Beat may not compact.
 */
export function spaceFindings(
  usage: StoreUsage | undefined,
  isRefusing: boolean,
  ownBytes?: number,
  isDenied = false,
): Finding[] {
  const used = usage && `${mebibytes(usage.usedBytes)} of ${mebibytes(usage.quotaBytes)} in use`;
  const otherCause = usage && takenByOthers(usage.usedBytes, ownBytes);
  const ofTasks = otherCause ? [] : [SPACE_OF_TASKS];
  const advice = OPERATING_STEPS.raiseQuota();
  if (isRefusing) {
    const headline = `nearly full: new tasks are refused${used ? ` (${used})` : ""}`;
    const details = [
      "Work that has begun goes first, and other tasks may wait for space",
      isDenied ? NOT_FREED : FREED,
      ...ofTasks,
      QUOTA_FLAG,
    ];
    const isMostlyFree =
      usage !== undefined && usedShare(usage) < OPEN_SHARE && isFileNearQuota(usage);
    if (!isMostlyFree) return [error("store-full", { headline, ...otherCause, details }, advice)];
    const ofFile = [`etcd's file takes ${mebibytes(usage.fileBytes)}, and never shrinks by itself`];
    return [error("store-full", { headline, details: ofFile }, OPERATING_STEPS.defragment())];
  }
  if (!usage || !used) return [];
  if (usage.usedBytes < FILLING_SHARE * usage.quotaBytes) return [ok("space", used)];
  const compaction = isDenied ? [] : ["History is now compacted after 30 s"];
  const details = [...compaction, "At 80%, new tasks are refused", ...ofTasks, QUOTA_FLAG];
  return [warning("store-filling", { headline: used, ...otherCause, details }, advice)];
}

/** The cause of a full etcd, if the namespace is known to be a minor part of it. */
export function takenByOthers(
  usedBytes: number,
  ownBytes: number | undefined,
): { readonly cause: string } | undefined {
  if (ownBytes === undefined || ownBytes >= MINOR_SHARE * usedBytes) return undefined;
  return {
    cause: `This namespace holds only ${mebibytes(ownBytes)}; the rest is history or other keys`,
  };
}

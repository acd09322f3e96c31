/**
 * Finds tasks in states that few tasks are in: running, and ready to be taken. These have indexes
 * of their own, so nobody has to read a million tasks to find the three that run.
 */
import { PageReader } from "../store/page-reader.ts";
import type { Revision, Store } from "../store/store.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { readyRange } from "../task/keys/ready-keys.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { listHeld } from "../task/read/running-view.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeReady } from "../task/records/decode.ts";
import type { TaskState } from "../task/records/state.ts";

/** If more are waiting, an ordinary listing finds enough of them. */
const WAITING_MAX = 1_000;

/** Tasks found through an index. */
export interface RareTasks {
  /** Sorted as in a listing. */
  readonly ids: readonly string[];
  /** Changes after this revision may be missing. */
  readonly revision: Revision;
}

/**
 * All tasks that may be in these states; `undefined` if no index covers them, or if there are many.
 * Tasks change state meanwhile, so each one has to be checked.
 */
export async function rareTasks(
  store: Store,
  states: readonly TaskState[] | undefined,
): Promise<RareTasks | undefined> {
  if (!states?.every((state) => state === "running" || state === "pending")) return undefined;
  const revision = await currentRevision(store);
  const ids = new Set<string>();
  // Ready tasks first: whatever is taken between the two reads is found by the second one.
  if (states.includes("pending")) {
    const page = await new PageReader(store).range(readyRange(), { limit: WAITING_MAX });
    if (page.more) return undefined;
    for (const entry of page.entries) {
      const ready = readOr(entry, decodeReady);
      if (ready) ids.add(ready.id);
    }
  }
  if (states.includes("running")) for (const id of await listHeld(store)) ids.add(id);
  return { ids: [...ids].sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)), revision };
}

/** Listings are sorted by key, not by id. */
function keyOf(id: string): string {
  return taskKey(id, "spec");
}

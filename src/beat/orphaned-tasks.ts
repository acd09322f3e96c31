/**
 * Finds orphaned tasks: running tasks that no live worker has. Either their worker is gone, or its
 * list under `hand/` does not name them. Rescuers find only listed tasks, and no index has the
 * others, so the search reads all tasks. The Beat, `doctor` and `store repair` share it.
 */
import { inLanes } from "../base/async/lanes.ts";
import type { Runtime } from "../base/async/loop.ts";
import { idPrefixAt } from "../base/time/ids.ts";
import { handKeyOf, isUnlisted, listsTask, relist } from "../broker/moves/relist.ts";
import { rescueWorker } from "../broker/moves/rescue-worker.ts";
import { PageReader } from "../store/page-reader.ts";
import type { KeyRange } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { taskKey, tasksRange, workerKey } from "../task/keys/keyspace.ts";
import { costOf, readTasks, type TasksRead } from "../task/read/read-tasks.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";

/** A search begins at the ids that were generated this long ago: most running tasks are newer. */
const RECENT_MS = 600_000;
const SCAN_PAGE_KEYS = 500;
/** The keys that one step of the Beat's scan reads, about. */
const STEP_KEYS = 2_000;
/** The steps that the scan skips before each pass. */
const RESTING_STEPS = 3;

/** A running task that no live worker has. */
export interface OrphanedTask {
  readonly id: string;
  readonly worker: string;
  /** Whether rescuers find it by themselves. */
  readonly isListed: boolean;
}

/** The ranges of all tasks, in the order in which to search them. */
export function searchRanges(now: number): KeyRange[] {
  const { start, end } = tasksRange("");
  const recent = tasksRange(idPrefixAt(now - RECENT_MS)).start;
  return [
    { start: recent, end },
    { start, end: recent },
  ];
}

/** The orphaned tasks on a page. Only running tasks cost further reads. */
export async function orphansIn(store: Store, { groups }: TasksRead): Promise<OrphanedTask[]> {
  const reads = new Map<string, Promise<Entry | undefined>>();
  const getOnce = (key: string) => {
    if (!reads.has(key)) reads.set(key, store.get(key));
    return reads.get(key);
  };
  const running = groups.flatMap(({ id, entries }) => {
    const entry = entries.find(({ key }) => key === taskKey(id, "state"));
    const state = entry && mayBeRunning(entry) ? readOr(entry, decodeState) : undefined;
    return entry && state?.state === "running" ? [{ id, state, revision: entry.modRevision }] : [];
  });
  const found = await inLanes(running, async ({ id, state, revision }) => {
    const { worker } = state;
    if (worker === undefined) return [];
    if (listsTask(await getOnce(handKeyOf(state)), id)) {
      return (await getOnce(workerKey(worker))) ? [] : [{ id, worker, isListed: true }];
    }
    return (await isUnlisted(store, id, state, revision)) ? [{ id, worker, isListed: false }] : [];
  });
  return found.flat();
}

/** Saves decoding the results of all ended tasks. */
function mayBeRunning({ value }: Entry): boolean {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength).includes('"running"');
}

/** Hands orphaned tasks to the ordinary rescue, and runs that for the workers that are gone. */
export async function rescueOrphans(
  store: Store,
  runtime: Runtime,
  orphans: readonly OrphanedTask[],
): Promise<void> {
  for (const { id, isListed } of orphans) if (!isListed) await relist(store, id);
  // The store may just have been away, so a worker gets its time to reclaim what it still runs.
  const startedAt = runtime.clock.monotonic();
  const sinceOutageMs = () => runtime.clock.monotonic() - startedAt;
  const { signal } = new AbortController();
  for (const worker of new Set(orphans.map((orphan) => orphan.worker))) {
    const who = { worker, by: "store-repair", sinceOutageMs };
    let waitMs = await rescueWorker(store, runtime, who, signal);
    while (waitMs !== undefined && Number.isFinite(waitMs)) {
      await runtime.clock.sleep(waitMs);
      waitMs = await rescueWorker(store, runtime, who, signal);
    }
  }
}

/** The Beat's search, in steps whose cost does not depend on the size of the store. */
export class OrphanScan {
  readonly #store: Store;
  readonly #reader: PageReader;
  /** What this pass has still to read. */
  #ranges: KeyRange[] = [];
  /** The revision at which this pass began. */
  #since: Revision | undefined;
  #rested = 0;

  constructor(store: Store) {
    this.#store = store;
    this.#reader = new PageReader(store);
  }

  /** Reads the next tasks, and lists those that rescuers would miss. Throws what the store does. */
  async step(now: number, signal: AbortSignal): Promise<void> {
    if (this.#ranges.length === 0) {
      this.#rested += 1;
      if (this.#rested <= RESTING_STEPS) return;
      this.#ranges = searchRanges(now);
      this.#since = undefined;
      this.#rested = 0;
    }
    for (let keys = 0; this.#ranges[0] && keys < STEP_KEYS && !signal.aborted; ) {
      const page = await readTasks(this.#reader, this.#ranges[0], SCAN_PAGE_KEYS);
      for (const { id, isListed } of await orphansIn(this.#store, page)) {
        if (!isListed) await relist(this.#store, id);
      }
      this.#ranges = [...(page.rest ? [page.rest] : []), ...this.#ranges.slice(1)];
      this.#since ??= page.revision;
      keys += costOf(page) * (1 - newShareOf(page, this.#since));
    }
  }
}

/** Tasks that are newer than the pass count little, or it would never catch up with producers. */
function newShareOf({ groups }: TasksRead, since: Revision): number {
  const isNew = ({ createRevision }: Entry) => createRevision > since;
  return groups.filter(({ entries }) => entries.every(isNew)).length / (groups.length + 1);
}

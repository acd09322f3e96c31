/**
 * Gives the tasks of an upgraded store their entries in the index of tasks, while workers run.
 *
 * Until that is done, `meta` has `unindexed`, the key from which the work continues, and lists scan
 * the tasks. Each entry is written only if its task is unchanged. A task that has changed has got
 * its entries from the process that changed it.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Clock } from "../../base/time/clock.ts";
import { tiedTo } from "../../store/epochs.ts";
import { PageReader } from "../../store/page-reader.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { META_KEY, tasksRange } from "../keys/keyspace.ts";
import { readTasks } from "../read/read-tasks.ts";
import { joinTask } from "../read/task-reader.ts";
import { encodeLayout, readMeta } from "../records/meta.ts";
import { dropStaleEntries } from "./index-repair.ts";
import { lanePart } from "./indexing-store.ts";
import { indexTask } from "./late-entry.ts";
import { LAYOUT_VALID_MS } from "./layout-monitor.ts";

/** The value of `unindexed` until `FILL_DELAY_MS` have passed. It precedes all keys of tasks. */
export const ALL_UNINDEXED = "task";

/** A commit is sent again for up to 9 s (`store/resolving-store.ts`), and may then arrive late. */
const COMMIT_MS = 20_000;

/** Until processes know of the new layout, and the commits that they had begun are stored. */
export const FILL_DELAY_MS: number = LAYOUT_VALID_MS + COMMIT_MS;

/** Pages of tasks between two notes of the progress. Each note wakes all that watch `meta`. */
const PAGES_PER_NOTE = 20;
const WRITES_AT_ONCE = 96;

/** What {@link fillIndex} needs. `onProgress` gets the number of tasks read so far. */
export interface FillDeps {
  readonly clock: Clock;
  readonly onProgress?: ((tasks: number) => void) | undefined;
}

/** Completes the index. Any number of processes may call it, also after an interruption. */
export async function fillIndex(store: Store, { clock, onProgress }: FillDeps): Promise<void> {
  for (let tasks = 0; ;) {
    // If the store loses writes, the note is refused, and the work since the last one is repeated.
    const epoch = store.epochs?.current;
    const entry = (await store.get(META_KEY)) as Entry;
    const meta = readMeta(entry);
    if (meta.unindexed === undefined) return;
    onProgress?.(tasks);
    const mustWait = meta.unindexed === ALL_UNINDEXED;
    const filled = await (mustWait ? prepare(store, clock) : fillFrom(store, meta.unindexed));
    tasks += filled.tasks;
    const writes = [put(META_KEY, encodeLayout(meta.schema, { ...meta, unindexed: filled.next }))];
    const guards = [keyUnchanged(META_KEY, entry.modRevision)];
    await store.commit([tiedTo(epoch, { guards, writes })]);
  }
}

/**
 * A step of its own, so that the wait is not repeated after an interruption.
 * compat(data): older releases have left the entries of the tasks that they have changed, if these
 * came from users' transactions.
 */
async function prepare(store: Store, clock: Clock) {
  await Promise.all([clock.sleep(FILL_DELAY_MS), dropStaleEntries(store)]);
  return { tasks: 0, next: tasksRange("").start };
}

/** Indexes some pages of tasks. Returns their number, and the key at which the others begin. */
async function fillFrom(store: Store, start: string) {
  const reader = new PageReader(store);
  const lanes = new Set<string>();
  let range: KeyRange | undefined = { start, end: tasksRange("").end };
  let tasks = 0;
  for (let pages = 0; range && pages < PAGES_PER_NOTE; pages += 1) {
    const { groups, revision, rest } = await readTasks(reader, range);
    const read = groups.map(({ entries }) => joinTask(entries, revision));
    await mapConcurrent(read, (task) => indexTask(store, task, lanes), WRITES_AT_ONCE);
    tasks += groups.length;
    range = rest;
  }
  await mapConcurrent([...lanes], (lane) => store.commit([lanePart(lane)]));
  return { tasks, next: range?.start };
}

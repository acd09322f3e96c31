/**
 * Corrects the index of tasks after damage. compat(data): also after a process of an older release
 * has changed tasks. Each correction applies only if its task is unchanged, so workers may run
 * meanwhile.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PageReader } from "../../store/page-reader.ts";
import { del } from "../../store/part.ts";
import { type KeyRange, keyRange, pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { taskAsRead } from "../changes/change.ts";
import { PREFIX } from "../keys/families.ts";
import { tasksRange } from "../keys/keyspace.ts";
import { laneKey, parseByKey } from "../keys/lane-keys.ts";
import { readTasks, type TasksRead } from "../read/read-tasks.ts";
import { isBeingRemoved, joinTask, readRecords, type StoredTask } from "../read/task-reader.ts";
import { currentState, hasSteps } from "../records/current.ts";
import { byEntry, laneOfTask } from "../records/index-entries.ts";
import { lanePart } from "./indexing-store.ts";
import { indexTask } from "./late-entry.ts";

const AT_ONCE = 64;

/** Deletes the entries that do not follow from their tasks, and returns their number. */
export async function dropStaleEntries(store: Store, dryRun = false): Promise<number> {
  let count = 0;
  const check = async ({ key, modRevision }: Entry) => {
    const id = parseByKey(key)?.id;
    if (id === undefined || id.startsWith("#")) return;
    const read = await readRecords(store, id);
    const { task, readRevision } = read;
    const own = task ? byEntry(task.spec, currentState(task.spec, task.state)) : [];
    // Of an unreadable task, at most the state is known.
    const mayBeOwn = read.unreadable && (!read.state || key.split("/")[1] === read.state.state);
    if (own[0]?.key === key || mayBeOwn) return;
    // A task that has just changed has taken its entry along.
    const [entry] = (await store.range(keyRange(key), { revision: readRevision })).entries;
    if (entry?.modRevision !== modRevision) return;
    count += 1;
    if (!dryRun) await store.commit([{ guards: taskAsRead(read), writes: [del(key)] }]);
  };
  for await (const { entries } of pagesOf(new PageReader(store), prefixRange(PREFIX.by))) {
    await mapConcurrent(entries, check, AT_ONCE);
  }
  return count;
}

/** Writes the entries and lanes that a whole index lacks, and returns the number of their tasks. */
export async function addMissingEntries(store: Store, dryRun = false): Promise<number> {
  let count = 0;
  const check = async (task: StoredTask | undefined) => {
    if (!task || (await isListed(store, task))) return;
    count += 1;
    if (dryRun) return;
    await store.commit([lanePart(laneOfTask(task.spec, currentState(task.spec, task.state)))]);
    await indexTask(store, task);
  };
  const reader = new PageReader(store);
  for (let range: KeyRange | undefined = tasksRange(""); range;) {
    const { groups, revision, rest }: TasksRead = await readTasks(reader, range);
    await mapConcurrent(groups, ({ entries }) => check(joinTask(entries, revision)), AT_ONCE);
    range = rest;
  }
  return count;
}

/** A success that may share its entry counts as listed: only a worker writes it. */
async function isListed(store: Store, task: StoredTask): Promise<boolean> {
  const { spec, readRevision: revision } = task;
  const state = currentState(spec, task.state);
  const mayShare =
    state.state === "succeeded" && !state.resolved && !spec.parent && !hasSteps(state);
  if (mayShare || state.state === "running" || isBeingRemoved(task)) return true;
  const keys = [laneKey(laneOfTask(spec, state)), ...byEntry(spec, state).map(({ key }) => key)];
  const pages = await Promise.all(keys.map((key) => store.range(keyRange(key), { revision })));
  return pages.every(({ entries }) => entries.length > 0);
}

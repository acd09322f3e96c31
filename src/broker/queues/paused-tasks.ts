/**
 * Tells which waiting tasks of a queue wait for the pause of a task type: those of the type, all
 * behind one in a strict queue, and those behind one with their key of `unfinished: 1`. Workers
 * apply the same rules in `take/picker.ts` and `take/limits/paused-keys.ts`.
 *
 * Paused tasks keep their places, and only an entry's value has the type. So they gather at the
 * heads of the shards, and whoever looks for other tasks has to read past them.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, prefixEnd, prefixRange } from "../../store/range.ts";
import { SampleNote } from "../../store/sampling.ts";
import type { Store } from "../../store/store.ts";
import { META_KEY } from "../../task/keys/keyspace.ts";
import { laneKey, laneOf, parseLaneKey } from "../../task/keys/lane-keys.ts";
import { semaphoreOf } from "../../task/keys/limit-keys.ts";
import { priorityTextOf, type ReadyPosition, shardsOf } from "../../task/keys/ready-keys.ts";
import { type PausedTypes, readPausedTypes } from "../../task/read/paused-types.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { hasWholeIndex } from "../../task/records/meta.ts";
import type { PauseRecord } from "../../task/records/queue-record.ts";
import { readPermitCache } from "../limits/permits-of.ts";
import { sampleSubqueues } from "../limits/subqueue-limits.ts";
import { readQueueSettings } from "./queue-settings.ts";
import { decodeWaiting, type WaitingEntry } from "./waiting-entry.ts";

/** A search behind paused tasks reads this many ranges, and this many entries of each. */
const SEARCHED_RANGES_MAX = 24;
const SEARCHED_TASKS_MAX = 1_000;
/** It returns this many tasks of each range. */
const FOUND_MAX = 25;

/** For each range, the key up to which the periodic diagnosis has found only paused tasks. */
const SEARCHED_TO = new SampleNote<string>();

/** What decides whether a task waits for a pause. */
type QueuedTask = ReadyPosition & Pick<WaitingEntry, "name" | "limits">;

/** The pause that a task waits for. */
export interface TypeHold {
  /** The paused type. */
  readonly name: string;
  readonly pause: PauseRecord;
  /** For a task of another type: the paused task before it, by `limit` or by strict order. */
  readonly behind?: { readonly id: string; readonly limit?: string | undefined } | undefined;
}

/** The effect of the paused types on one queue. */
export interface PausedTasks {
  /** The queue is strict, and begins with a paused task. */
  readonly holdsAll: boolean;
  holdOf(task: QueuedTask): TypeHold | undefined;
  /**
   * Searches shards or subqueues for their first tasks that wait for no pause. Unless `isComplete`,
   * it gave up on some. Each periodic diagnosis goes on where the last one stopped.
   */
  findOthers(prefixes: readonly string[]): Promise<{ tasks: WaitingEntry[]; isComplete: boolean }>;
}

/** Resolves to `undefined` for a queue that has no paused task. */
export type PausedTasksOf = (queue: string) => Promise<PausedTasks | undefined>;

/** Reads each queue once. Given the paused types, it reads nothing while there are none. */
export function pausedTasksIn(store: Store, known?: PausedTypes): PausedTasksOf {
  const byQueue = new Map<string, Promise<PausedTasks | undefined>>();
  let types = known;
  const read = async (queue: string) => {
    types ??= await readPausedTypes(store);
    const isAffected = types.pauses.size > 0 && (await mayHavePaused(store, queue, types));
    return isAffected ? readPausedTasks(store, queue, types) : undefined;
  };
  return (queue) => {
    const reading = byQueue.get(queue) ?? read(queue);
    byQueue.set(queue, reading);
    return reading;
  };
}

/** The directory of lanes has every type that was ever pending in a queue. */
async function mayHavePaused(store: Store, queue: string, { pauses }: PausedTypes) {
  if (!hasWholeIndex(await store.get(META_KEY))) return true;
  const { entries } = await listAll(store, prefixRange(laneKey(laneOf("pending", queue, ""))));
  return entries.some(({ key }) => pauses.has(parseLaneKey(key)?.name ?? ""));
}

async function readPausedTasks(
  store: Store,
  queue: string,
  { pauses, revision }: PausedTypes,
): Promise<PausedTasks> {
  const isStrict = (await readQueueSettings(store, queue)).record.order === "strict";
  const heads = await readOrderedHeads(store, queue, isStrict);
  const paused = heads.filter(({ name }) => pauses.has(name));
  const firstOfStrict = isStrict && heads[0] === paused[0] ? paused[0] : undefined;
  const firstOfKey = await firstOfEachKey(store, paused);
  const holdBy = (name: string, behind?: TypeHold["behind"]): TypeHold | undefined => {
    const pause = pauses.get(name);
    return pause && { name, pause, behind };
  };
  const holdOf = (task: QueuedTask) => {
    if (pauses.has(task.name)) return holdBy(task.name);
    if (firstOfStrict) return holdBy(firstOfStrict.name, { id: firstOfStrict.id });
    for (const limit of task.limits) {
      const first = firstOfKey.get(semaphoreOf(limit));
      if (first && orderOf(first) < orderOf(task))
        return holdBy(first.name, { id: first.id, limit: limit.name });
    }
    return undefined;
  };
  const findOthers = async (prefixes: readonly string[]) => {
    if (firstOfStrict) return { tasks: [], isComplete: true };
    const found = await mapConcurrent(prefixes.slice(0, SEARCHED_RANGES_MAX), (prefix) =>
      searchRange(store, prefix, revision, (task) => !holdOf(task)),
    );
    const isComplete = found.filter((each) => each.isComplete).length === prefixes.length;
    return { tasks: found.flatMap(({ tasks }) => tasks), isComplete };
  };
  return { holdsAll: firstOfStrict !== undefined, holdOf, findOthers };
}

/** The first tasks of those shards and subqueues in which order is kept, the earliest first. */
async function readOrderedHeads(store: Store, queue: string, isStrict: boolean) {
  if (!isStrict) {
    // This sample usually needs no values.
    const { subqueues } = await sampleSubqueues(store, queue);
    if (!subqueues.some(({ limits }) => limits?.some(isUnfinished))) return [];
  }
  const { subqueues } = await sampleSubqueues(store, queue, false);
  const shards = await mapConcurrent(isStrict ? shardsOf(queue) : [], ({ prefix }) =>
    store.range(prefixRange(prefix), { limit: 1 }),
  );
  const entries = [...subqueues.map(({ heads }) => heads), ...shards.map((page) => page.entries)];
  return decodeWaiting(entries.flat()).sort((a, b) => (orderOf(a) < orderOf(b) ? -1 : 1));
}

/** The first of these tasks for each key of a limit that is `unfinished: 1` now. */
async function firstOfEachKey(store: Store, inOrder: readonly WaitingEntry[]) {
  const limitsOf = ({ limits }: WaitingEntry) => limits.filter(isUnfinished);
  const cache = await readPermitCache(store, inOrder.flatMap(limitsOf));
  const first = new Map<string, WaitingEntry>();
  for (const task of inOrder.toReversed()) {
    const ofOne = limitsOf(task).filter((limit) => cache.numberOf(limit).count <= 1);
    for (const limit of ofOne) first.set(semaphoreOf(limit), task);
  }
  return first;
}

/** `revision` is that of the paused types. When they change, the search begins again. */
async function searchRange(
  store: Store,
  prefix: string,
  revision: number,
  isWanted: (task: WaitingEntry) => boolean,
) {
  const subject = `${prefix} ${revision}`;
  const start = SEARCHED_TO.recall(store, subject) ?? prefix;
  const range = { start, end: prefixEnd(prefix) };
  const { entries, more } = await new PageReader(store).range(range, { limit: SEARCHED_TASKS_MAX });
  const tasks: WaitingEntry[] = [];
  let searchedTo = start;
  for (const entry of entries) {
    tasks.push(...decodeWaiting([entry]).filter(isWanted));
    if (tasks.length === 0) searchedTo = afterKey(entry.key);
    if (tasks.length === FOUND_MAX) break;
  }
  SEARCHED_TO.keep(store, searchedTo, subject);
  return { tasks, isComplete: tasks.length > 0 || !more };
}

function isUnfinished({ kind }: LimitRecord): boolean {
  return kind === "unfinished";
}

function orderOf(position: ReadyPosition): string {
  return `${priorityTextOf(position)}${position.sequence}`;
}

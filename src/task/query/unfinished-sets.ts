/** The pending, scheduled and running tasks of a queue, from the keys of their indexes. */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { countIn, type KeyRange, pagesOf, prefixEnd, prefixRange } from "../../store/range.ts";
import type { Entry } from "../../store/store.ts";
import { dueRange, dueTime, idOfDueKey, taskKey } from "../keys/keyspace.ts";
import { byLane, laneOf, parseByKey } from "../keys/lane-keys.ts";
import { allSubqueuesRange } from "../keys/limit-keys.ts";
import { PRIORITY_MAX } from "../keys/names.ts";
import {
  priorityTextIn,
  priorityTextOf,
  readyOrder,
  SEQUENCE_LENGTH,
  sequenceFloor,
  sequenceTime,
  shardsOf,
} from "../keys/ready-keys.ts";
import { readOutlines } from "../read/outline.ts";
import { listRunning } from "../read/running-view.ts";
import { readOr } from "../read/task-reader.ts";
import { currentState } from "../records/current.ts";
import { decodeDue, decodeReady, decodeState } from "../records/decode.ts";
import { firstKeys, lastKeys, prefixesIn, type TimedRange, withEntries } from "./key-scans.ts";
import { byTime, type TimePosition } from "./listing.ts";
import {
  byText,
  type DueSet,
  firstSorted,
  isInScope,
  type QueueScope,
  type SetMember,
  type TaskSet,
} from "./task-set.ts";

/** Most due keys, of all queues, among which a {@link ShortSnooze} is looked for. */
const DUE_SOON_MAX = 1_000;
/** Reading a task costs about as much as so many keys. */
const KEYS_PER_TASK = 20;

const ALL_DUE: TimedRange = {
  ...dueRange(INSTANT_MS_MAX),
  lastMs: INSTANT_MS_MAX,
  floorAt: (ms) => dueRange(ms - 1).end,
  timeOf: (key) => dueTime(key) ?? 0,
};

/** A snooze during which a task counts as pending. It lasts at most `ms`. */
export interface ShortSnooze {
  readonly reason: string;
  readonly ms: number;
}

/** The tasks of the highest priority, or all others. */
type Priorities = "highest" | "lower";

/** A pending task, with its {@link readyOrder}. */
interface Pending {
  readonly order: string;
  readonly member: SetMember;
}

interface Snoozed {
  readonly id: string;
  readonly priority: number;
}

/** The pending tasks of these priorities, by priority and then by age. */
export function pendingSet(scope: QueueScope, wanted: Priorities, snooze: ShortSnooze): TaskSet {
  const { store, queue } = scope;
  const snoozed = async () =>
    (await snoozedTasks(scope, snooze)).filter(
      ({ priority }) => (priority === PRIORITY_MAX) === (wanted === "highest"),
    );
  const idAt = (key: string) => async () => {
    const entry = await store.get(key);
    return entry && readOr(entry, decodeReady)?.id;
  };
  return {
    async count() {
      const counts = await mapConcurrent(await lanesOf(scope, wanted), (lane) =>
        countIn(store, lane),
      );
      return counts.reduce((sum, count) => sum + count, (await snoozed()).length);
    },
    async first(count, reverse) {
      const readKeys = async (lane: KeyRange): Promise<Pending[]> => {
        const keys = await (reverse ? lastOfLane : firstKeys)(scope, lane, count);
        return keys.map(({ key }) => ({ order: readyOrder(key), member: idAt(key) }));
      };
      const read = count === Infinity ? (lane: KeyRange) => allOfLane(scope, lane) : readKeys;
      const all = [
        ...(await mapConcurrent(await lanesOf(scope, wanted), read)).flat(),
        // A worker has just taken these, so they are the oldest of their priority.
        ...(await snoozed()).map(({ id, priority }) => {
          return { order: priorityTextOf({ queue, priority, sequence: "" }), member: id };
        }),
      ];
      const first = firstSorted(all, (a, b) => byText(a.order, b.order), count, reverse);
      return first.map(({ member }) => member);
    },
  };
}

/** All tasks of a lane. Pages with their values cost less than a read for each id. */
async function allOfLane({ store, clock }: QueueScope, lane: KeyRange): Promise<Pending[]> {
  const found: Pending[] = [];
  const pages = pagesOf(new PageReader(store), lane, { limit: RANGE_LIMIT_MAX });
  for await (const { entries, more } of pages) {
    for (const entry of entries) {
      const member = readOr(entry, decodeReady)?.id;
      if (member !== undefined) found.push({ order: readyOrder(entry.key), member });
    }
    if (more) await nextTurn(clock);
  }
  return found;
}

/** The keys of these priorities in each shard or subqueue that has tasks, a *lane*. */
async function lanesOf({ store, queue }: QueueScope, wanted: Priorities): Promise<KeyRange[]> {
  const highest = priorityTextOf({ queue, priority: PRIORITY_MAX, sequence: "" });
  const subqueues = await prefixesIn(store, allSubqueuesRange(queue), shardOf);
  const ranges = [...shardsOf(queue).map(({ prefix }) => prefix), ...subqueues].map((lane) => {
    const range = prefixRange(lane + highest);
    return wanted === "highest" ? range : { start: range.end, end: prefixEnd(lane) };
  });
  return withEntries(store, ranges, (range) => range);
}

function shardOf(key: string): string {
  return key.slice(0, -readyOrder(key).length);
}

/** At least the last `count` keys of a lane, in which only each priority is sorted by time. */
async function lastOfLane(scope: QueueScope, lane: KeyRange, count: number): Promise<Entry[]> {
  const priorityOf = (key: string) => shardOf(key) + priorityTextIn(readyOrder(key));
  let found: Entry[] = [];
  for (const prefix of (await prefixesIn(scope.store, lane, priorityOf)).reverse()) {
    const range: TimedRange = {
      ...prefixRange(prefix),
      floorAt: (ms) => prefix + sequenceFloor(ms),
      timeOf: (key) => sequenceTime(key.slice(-SEQUENCE_LENGTH)),
    };
    found = found.concat(await lastKeys(scope, range, count - found.length));
    if (found.length >= count) break;
  }
  return found;
}

/** The tasks that are in a short snooze. */
export async function snoozedTasks(
  scope: QueueScope,
  { reason, ms }: ShortSnooze,
): Promise<Snoozed[]> {
  const { store, clock } = scope;
  const soon = await firstKeys(scope, dueRange(clock.now() + ms), DUE_SOON_MAX);
  const found = await mapConcurrent(soon, async ({ key }) => {
    const id = idOfDueKey(key);
    if (!isInScope(scope, id)) return [];
    const state = await store.get(taskKey(id, "state"));
    if (!state || readOr(state, decodeState)?.waitsFor !== reason) return [];
    const due = await store.get(key);
    const priority = due && readOr(due, decodeDue)?.priority;
    return priority === undefined ? [] : [{ id, priority }];
  });
  return found.flat();
}

/**
 * The scheduled tasks by their due times. Only `due/` has that order, but it mixes all queues. So
 * if few of its keys are the queue's, the tasks themselves are read and sorted.
 */
export function scheduledSet(scope: QueueScope, snooze: ShortSnooze): DueSet {
  const { store, queue } = scope;
  const lane = prefixRange(byLane(laneOf("scheduled", queue, queue)));
  const sortedByTasks = async (reverse: boolean) => {
    const keys = await firstKeys(scope, lane, Infinity);
    const ids = keys.flatMap(({ key }) => parseByKey(key)?.id ?? []);
    const tasks = await readOutlines(store, ids);
    const due = tasks.flatMap((task) =>
      task ? { id: task.id, ms: currentState(task.spec, task.state).dueAt ?? 0 } : [],
    );
    return firstSorted(due, byTime, Infinity, reverse);
  };
  return {
    async count() {
      const snoozed = await snoozedTasks(scope, snooze);
      return Math.max(0, (await countIn(store, lane)) - snoozed.length);
    },
    async first(count, reverse) {
      const pending = new Set((await snoozedTasks(scope, snooze)).map(({ id }) => id));
      const isWanted = ({ id }: TimePosition) => isInScope(scope, id) && !pending.has(id);
      const own = await countIn(store, lane);
      for (let size = Math.min(count, own); size < KEYS_PER_TASK * own; size *= 4) {
        const keys = await (reverse ? lastKeys : firstKeys)(scope, ALL_DUE, size);
        const due = dueTasksOf(keys).filter(isWanted);
        const isEnough = due.length >= Math.min(count, own) || keys.length < size;
        if (isEnough) return reverse ? due.reverse() : due;
      }
      return (await sortedByTasks(reverse)).filter(isWanted);
    },
  };
}

/** The tasks of entries under `due/`. */
export function dueTasksOf(entries: readonly Entry[]): TimePosition[] {
  return entries.flatMap(({ key }) => {
    const id = idOfDueKey(key);
    return id === undefined ? [] : { id, ms: dueTime(key) ?? 0 };
  });
}

/** The running tasks, by the time at which they were taken. */
export function runningSet(scope: QueueScope): TaskSet {
  const all = async () => {
    const { tasks } = await listRunning(scope.store, { queue: scope.queue, looks: Infinity });
    return tasks.map(({ id, takenAt }) => ({ id, ms: Number(takenAt ?? 0) }));
  };
  return {
    count: async () => (await all()).length,
    first: async (count, reverse) =>
      firstSorted(await all(), byTime, count, reverse).map(({ id }) => id),
  };
}

/**
 * Reads waiting tasks from the ready index, and finds those that have waited longest.
 *
 * No task is ready before the time in its key, and most are ready since then. So a search reads
 * tasks in the order of these times, and ends when no other key can beat what it has found.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Entry, Store } from "../../store/store.ts";
import { parseReadyKey, type ReadyPosition, sequenceTime } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";

/** Most tasks that are read one by one at a time. For more, reading pages is cheaper. */
const SINGLES_MAX = 100;
/** The factor by which the reads of a search grow. */
const SEARCH_FACTOR = 4;

/** A waiting task: its position, its times and its limits. */
export interface WaitingEntry extends ReadyPosition {
  /** Both are empty if its record was not read, or cannot be read. */
  readonly id: string;
  readonly name: string;
  readonly enqueuedAt: number | undefined;
  readonly readyAt: number | undefined;
  readonly limits: readonly LimitRecord[];
  /** Its key, if nothing else was read. The true times may be later then. */
  readonly unread: string | undefined;
}

/** Reads a waiting task. One that was enqueued for later is ready from its time on. */
export function waitingOf(entry: Entry): WaitingEntry | undefined {
  const position = parseReadyKey(entry.key);
  if (!position) return undefined;
  const positionMs = timeOf(position.sequence);
  const ready = readOr(entry, decodeReady);
  // A step has the position of its task, and a resumed workflow the one that it had before, so the
  // position does not tell since when they are ready.
  const { spec, since = ready?.parent && spec?.createdAt } = ready ?? {};
  const readyAt = since ?? (positionMs && Math.max(positionMs, spec?.dueAt ?? 0));
  const limits = ready ? openLimits(ready, ready) : [];
  const { id = "", name = "" } = ready ?? {};
  const enqueuedAt = since ?? positionMs;
  return { ...position, id, name, enqueuedAt, readyAt, limits, unread: undefined };
}

/** The tasks in entries of a subqueue with these limits, which were read with or without values. */
export function waitingIn(
  entries: readonly Entry[],
  keysOnly: boolean,
  limits: readonly LimitRecord[] = [],
): WaitingEntry[] {
  if (!keysOnly) return entries.flatMap((entry) => waitingOf(entry) ?? []);
  return entries.flatMap(({ key }) => {
    const position = parseReadyKey(key);
    if (!position) return [];
    const at = timeOf(position.sequence);
    return { ...position, id: "", name: "", enqueuedAt: at, readyAt: at, limits, unread: key };
  });
}

/** The time in a sequence; `undefined` if etask did not generate it. */
export function timeOf(sequence: string): number | undefined {
  try {
    return sequenceTime(sequence);
  } catch {
    return undefined;
  }
}

class TooManyUnread extends Error {}

/** Runs `look` on keys alone, and again with values if it had to read too many of them singly. */
export async function keysFirst<T>(look: (prefersKeys: boolean) => Promise<T>): Promise<T> {
  try {
    return await look(true);
  } catch (error) {
    if (!(error instanceof TooManyUnread)) throw error;
    return look(false);
  }
}

/** Reads the unread tasks, and drops those that have left. Call it within {@link keysFirst}. */
export async function readWaiting<Task extends WaitingEntry>(
  store: Store,
  tasks: readonly Task[],
): Promise<Task[]> {
  const keys = tasks.flatMap(({ unread }) => unread ?? []);
  if (keys.length > SINGLES_MAX) throw new TooManyUnread();
  const entries = new Map(
    await mapConcurrent(keys, async (key) => [key, await store.get(key)] as const),
  );
  return tasks.flatMap((task) => {
    if (task.unread === undefined) return [task];
    const entry = entries.get(task.unread);
    const read = entry && waitingOf(entry);
    return read ? [{ ...task, ...read }] : [];
  });
}

/** Reads the `count` tasks with the earliest `time`. Call it within {@link keysFirst}. */
export async function earliest<Task extends WaitingEntry>(
  store: Store,
  tasks: readonly Task[],
  time: "enqueuedAt" | "readyAt",
  count = 1,
): Promise<Task[]> {
  const byTime = (a: Task, b: Task) => Number(a[time]) - Number(b[time]);
  const rest = tasks.filter((task) => task[time] !== undefined).sort(byTime);
  let found: Task[] = [];
  for (let size = count; rest[0]; size *= SEARCH_FACTOR) {
    const last = found[count - 1];
    if (last && byTime(last, rest[0]) <= 0) break;
    const read = await readWaiting(store, rest.splice(0, size));
    found = [...found, ...read].sort(byTime).slice(0, count);
  }
  return found;
}

/**
 * Decodes the entries of the ready index, which lists the pending tasks, and finds the tasks that
 * have waited longest. The views of queues and `etask tasks why` use it.
 *
 * An entry's key ends with a *sequence*, a ULID that contains a time. For most tasks, that is when
 * they became ready. Some became ready later, which only the entry's value shows; none did earlier.
 * Reading keys alone is much cheaper, so a search starts with *unread* entries, whose times are
 * lower bounds. It reads their values in the order of these times, and stops when no remaining key
 * can beat what it has found.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Entry, Store } from "../../store/store.ts";
import { parseReadyKey, type ReadyPosition, sequenceTime } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";

/** Most unread entries that one step of a search reads singly. For more, pages are cheaper. */
const SINGLES_MAX = 100;
/** Each step of a search reads this many times as many entries as the step before. */
const SEARCH_FACTOR = 4;

/** A waiting task: its position, its times and its limits. */
export interface WaitingEntry extends ReadyPosition {
  /** The id and the name are empty if the entry's value was not read, or is unreadable. */
  readonly id: string;
  readonly name: string;
  readonly enqueuedAt: number | undefined;
  readonly readyAt: number | undefined;
  readonly limits: readonly LimitRecord[];
  /** The entry's key, if its value was not read. The true times may be later then. */
  readonly unread: string | undefined;
}

/** Decodes an entry with its value. A task that was enqueued for later is ready from that time. */
export function waitingOf(entry: Entry): WaitingEntry | undefined {
  const position = parseReadyKey(entry.key);
  if (!position) return undefined;
  const positionMs = timeOf(position.sequence);
  const ready = readOr(entry, decodeReady);
  // A step has the position of its workflow, and a resumed workflow its old position, so their keys
  // do not tell since when they are ready. The entry's `since` does, or a new step's `createdAt`.
  const { spec, since = ready?.parent && spec?.createdAt } = ready ?? {};
  const readyAt = since ?? (positionMs && Math.max(positionMs, spec?.dueAt ?? 0));
  const limits = ready ? openLimits(ready, ready) : [];
  const { id = "", name = "" } = ready ?? {};
  const enqueuedAt = since ?? positionMs;
  return { ...position, id, name, enqueuedAt, readyAt, limits, unread: undefined };
}

/**
 * Decodes entries. With `keysOnly` they have no values: the tasks are then unread, and get the
 * given `limits`, which are those of the key range that they were read from.
 */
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

/** Aborts a search on keys alone; see {@link keysFirst}. */
class TooManyUnread extends Error {}

/** Runs `search` on keys alone, and again with values if it had to read too many of them singly. */
export async function keysFirst<T>(search: (prefersKeys: boolean) => Promise<T>): Promise<T> {
  try {
    return await search(true);
  } catch (error) {
    if (!(error instanceof TooManyUnread)) throw error;
    return search(false);
  }
}

/**
 * Reads the values of unread tasks, and drops tasks that no longer wait. Call it within
 * {@link keysFirst}.
 */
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

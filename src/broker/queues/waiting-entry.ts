/**
 * Decodes ready entries (the keys that list pending tasks), and finds the tasks that have waited
 * longest, for the views of queues and `etask tasks why`.
 *
 * An entry's key ends with a ULID (`sequence`), which contains a time. For most tasks, that is when
 * they became ready. Some became ready later, which only the entry's value shows; none did earlier.
 * Reading keys alone is much cheaper, so a search starts with "unread" entries, whose times are
 * lower bounds. It reads their values in the order of these times, and stops when no remaining key
 * can beat what it has found.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Entry, Store } from "../../store/store.ts";
import { parseReadyKey, type ReadyPosition, sequenceTime } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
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
  readonly unreadKey: string | undefined;
}

/** Decodes an entry with its value. A task that was enqueued for later is ready from that time. */
function decodeValue(entry: Entry): WaitingEntry | undefined {
  const position = parseReadyKey(entry.key);
  if (!position) return undefined;
  const positionMs = timeOf(position.sequence);
  const ready = readOr(entry, decodeReady);
  const { id = "", name = "", spec, parent } = ready ?? {};
  // A resumed workflow has its old position, and a new step that of its workflow. So their keys do
  // not tell since when they are ready.
  const since = ready?.since ?? (parent && spec?.createdAt);
  const readyAt = since ?? (positionMs && Math.max(positionMs, spec?.dueAt ?? 0));
  const enqueuedAt = since ?? positionMs;
  // The entry has both the task's limits and the permits that it holds already.
  const limits = ready ? limitsToPass(ready, ready) : [];
  return { ...position, id, name, enqueuedAt, readyAt, limits, unreadKey: undefined };
}

/** How entries were read. With `keysOnly`, their tasks get the `limits` of their subqueue. */
interface EntrySource {
  readonly keysOnly?: boolean;
  readonly limits?: readonly LimitRecord[] | undefined;
}

/** Decodes ready entries, and skips the keys of other programs. */
export function decodeWaiting(
  entries: readonly Entry[],
  { keysOnly, limits = [] }: EntrySource = {},
): WaitingEntry[] {
  if (!keysOnly) return entries.flatMap((entry) => decodeValue(entry) ?? []);
  return entries.flatMap(({ key }) => {
    const position = parseReadyKey(key);
    if (!position) return [];
    const at = timeOf(position.sequence);
    return { ...position, id: "", name: "", enqueuedAt: at, readyAt: at, limits, unreadKey: key };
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

/**
 * Runs `search`, and allows it to read keys without values. If it then needs too many values,
 * {@link loadValues} aborts it with `TooManyUnread`, and it runs again with values from the start.
 */
export async function keysFirst<T>(search: (mayOmitValues: boolean) => Promise<T>): Promise<T> {
  try {
    return await search(true);
  } catch (error) {
    if (!(error instanceof TooManyUnread)) throw error;
    return search(false);
  }
}

/** Reads unread tasks, and drops those that no longer wait. Call it within {@link keysFirst}. */
export async function loadValues<Task extends WaitingEntry>(
  store: Store,
  tasks: readonly Task[],
): Promise<Task[]> {
  const keys = tasks.flatMap(({ unreadKey }) => unreadKey ?? []);
  if (keys.length > SINGLES_MAX) throw new TooManyUnread();
  const entries = new Map(
    await mapConcurrent(keys, async (key) => [key, await store.get(key)] as const),
  );
  return tasks.flatMap((task) => {
    if (task.unreadKey === undefined) return [task];
    const entry = entries.get(task.unreadKey);
    const read = entry && decodeValue(entry);
    return read ? [{ ...task, ...read }] : [];
  });
}

/** Reads the `count` tasks with the earliest `time`. Call it within {@link keysFirst}. */
export async function readEarliest<Task extends WaitingEntry>(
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
    const read = await loadValues(store, rest.splice(0, size));
    found = [...found, ...read].sort(byTime).slice(0, count);
  }
  return found;
}

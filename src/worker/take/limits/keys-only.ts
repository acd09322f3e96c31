/**
 * Lets a worker list many subqueues without reading their tasks' values. A subqueue holds a queue's
 * waiting tasks with the same limits and keys, so with a limit per customer there may be very many.
 *
 * A *keys-only entry* stands for a waiting task of which only the store key was read. That key
 * contains the task's priority and age, and the names and keys of its limits. The rest of each
 * limit, such as its kind, is copied from a *template*: a fully read task whose limits have the
 * same names. That is enough to order the subqueue among the others, or to let it wait for a limit.
 * A keys-only entry is never taken: `subqueue-loader.ts` reads its value first.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { afterKey } from "../../../store/range.ts";
import type { Entry, Store } from "../../../store/store.ts";
import { limitKeysIn } from "../../../task/keys/limit-keys.ts";
import { parseReadyKey } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { readReady } from "../read-ready.ts";
import type { PermitView } from "./permit-view.ts";
import { limitsNeeded } from "./subqueue.ts";

/** What keys-only entries copy from a task whose limits have the same names. */
export interface EntryTemplate {
  readonly name: string;
  readonly limits: readonly LimitRecord[];
}

/** Whether only the key of this task was read. A real entry never has a size of 0. */
export function isKeysOnly({ bytes }: ReadyEntry): boolean {
  return bytes === 0;
}

/**
 * Derives a template from fully read entries whose limits have the same names. There is none if
 * their limits differ in kind or have no keys. There is none for tasks with costs either, because
 * each task's own cost decides whether it can start.
 */
export function templateOf(entries: readonly Entry[]): EntryTemplate | undefined {
  const tasks = entries
    .flatMap((entry) => readReady(entry) ?? [])
    .map((task) => ({ name: task.record.name, limits: limitsNeeded(task) }));
  const template = tasks.find(({ limits }) => limits.some(({ key }) => key !== undefined));
  const matches = ({ kind, cost }: LimitRecord, at: number) =>
    cost === undefined && kind === template?.limits[at]?.kind;
  return tasks.every(({ limits }) => limits.every(matches)) ? template : undefined;
}

/**
 * The keys-only entries for entries of one subqueue; `undefined` if their keys do not fit the
 * template.
 */
export function keysOnlyEntries(
  entries: readonly Entry[],
  template: EntryTemplate,
): readonly ReadyEntry[] | undefined {
  const keys = limitKeysIn(entries[0]?.key ?? "");
  // Each limit must have a key exactly if the template's limit has one.
  if (!keys || template.limits.some(({ key }, at) => !key !== !keys[at])) return undefined;
  const limits = template.limits.map((limit, at) => {
    const key = keys[at];
    return key ? { ...limit, key } : limit;
  });
  const record = { id: "", name: template.name, limits };
  const result: ReadyEntry[] = [];
  for (const { key, modRevision } of entries) {
    const position = parseReadyKey(key);
    if (!position) return undefined;
    result.push({ key, modRevision, record, position, bytes: 0 });
  }
  return result;
}

/**
 * Whether the limits of a keys-only entry may let it start now. Only limits whose settings are in
 * the store are checked. For the others, the allowed number is in the task's unread value.
 */
export function mayHavePermits(task: ReadyEntry, permits: PermitView): boolean {
  // `numberOf` returns its argument if the store has no settings for the limit.
  const stored = limitsNeeded(task).filter((limit) => permits.numberOf(limit) !== limit);
  return !permits.obstacle(stored, task);
}

/**
 * Reads the values of keys-only entries, which must be sorted by key. It reads their whole range,
 * so the result also has the entries between them.
 */
export async function readValues(
  store: Store,
  tasks: readonly ReadyEntry[],
): Promise<ReadonlyMap<string, Entry>> {
  const stored = new Map<string, Entry>();
  let keys = tasks.map(({ key }) => key);
  for (let start = keys[0]; start !== undefined; start = keys[0]) {
    const { entries, more } = await store.range({ start, end: afterKey(keys.at(-1) ?? start) });
    for (const entry of entries) stored.set(entry.key, entry);
    const last = entries.at(-1);
    keys = more && last ? keys.filter((key) => key > last.key) : [];
  }
  return stored;
}

/**
 * Finds the scheduled tasks of a filter. `due/` has them in the order of their due times, but with
 * all queues and names mixed. The index of tasks says which ids are wanted, unless they are many.
 * Then the values under `due/` decide.
 */
import { readBounded } from "../../store/bounded-reads.ts";
import type { Entry } from "../../store/store.ts";
import { idOfDueKey } from "../keys/keyspace.ts";
import { readOr, readTask } from "../read/task-reader.ts";
import { currentState } from "../records/current.ts";
import { decodeDue } from "../records/decode.ts";
import { entriesOf } from "../records/index-entries.ts";
import { collectIds, isNarrowed } from "./indexed-ids.ts";
import { openIndex } from "./lanes.ts";
import { type Listed, type Listing, unlessLarge } from "./listing.ts";

type Ids = ReadonlySet<string>;

/** The ids of the scheduled tasks that may match, if the index can name them cheaply. */
export async function scheduledIds(listing: Listing): Promise<Ids | undefined> {
  if (!isNarrowed(listing)) return undefined;
  const scheduled: Listing = { ...listing, states: ["scheduled"] };
  const index = await openIndex(scheduled);
  const found = index && (await collectIds(scheduled, index, listing.limit));
  return found && new Set(found.ids);
}

/** The task of an entry under `due/`, if it may match. Without `ids`, this needs the value. */
export function dueId(listing: Listing, entry: Entry, ids?: Ids): string | undefined {
  const id = idOfDueKey(entry.key);
  if (!id?.startsWith(listing.prefix)) return undefined;
  if (ids) return ids.has(id) ? id : undefined;
  const due = isNarrowed(listing) ? readOr(entry, decodeDue) : undefined;
  const { name, spec, queue = spec?.queue } = due ?? {};
  const isAmong = (all?: readonly string[], one?: string) => !all || !one || all.includes(one);
  // The entry has a copy of the spec only if the task has never changed.
  const isTooOld = spec !== undefined && spec.createdAt < listing.sinceMs;
  return isAmong(listing.names, name) && isAmong(listing.queues, queue) && !isTooOld
    ? id
    : undefined;
}

/** Reads these tasks, and lists the scheduled ones as `due/` would, with their keys as cursors. */
export async function inDueOrder({ store, cursor = "" }: Listing, ids: Ids): Promise<Listed[]> {
  const read = await readBounded(store, [...ids], async (id, view): Promise<Listed[]> => {
    const task = await readTask(view, id);
    if (!task) return [];
    return entriesOf(task.spec, currentState(task.spec, task.state))
      .filter(({ key }) => idOfDueKey(key) !== undefined && key > cursor)
      .map(({ key }) => ({ id, cursor: key, ...unlessLarge(task) }));
  });
  return read.flat().sort((a, b) => (a.cursor < b.cursor ? -1 : 1));
}

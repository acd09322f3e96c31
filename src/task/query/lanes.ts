/**
 * Opens the index of tasks (`keys/lane-keys.ts`) for one list, and reads its entries. All reads are
 * at one revision, so a task that changes its state meanwhile is in exactly one place.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { PageReader } from "../../store/page-reader.ts";
import { PastStore } from "../../store/past-store.ts";
import { afterKey, type KeyRange, prefixEnd } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { META_KEY } from "../keys/keyspace.ts";
import { LANES_RANGE, type Lane, MIXED, parseByKey, parseLaneKey } from "../keys/lane-keys.ts";
import { queuedMs, readyRange } from "../keys/ready-keys.ts";
import { currentRevision } from "../read/current-revision.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeReady } from "../records/decode.ts";
import { decodeSharedEnds } from "../records/entry-records.ts";
import { hasWholeIndex } from "../records/meta.ts";
import type { Selection } from "./filter.ts";
import type { Listing, TimePosition } from "./listing.ts";

const LANES_PER_READ = 64;
/** On etcd, a range of more keys is read through a `PageReader`, which takes many reads a page. */
const SHORT_RANGE_KEYS = 50_000;

/** The places in which the tasks of a list can be. */
export interface OpenIndex {
  /** Reads at `revision`. */
  readonly store: Store;
  readonly revision: Revision;
  /** The prefixes of the lanes of scheduled and ended tasks. */
  readonly lanes: readonly string[];
  /** The queues that may have pending tasks of the list. */
  readonly pendingIn: readonly string[];
  readonly hasRunning: boolean;
}

/** Finds the places of the tasks that may match; `undefined` if the store lacks the index. */
export async function openIndex(listing: Listing): Promise<OpenIndex | undefined> {
  const revision = await currentRevision(listing.store);
  const store = new PastStore(listing.store, async () => revision);
  if (!hasWholeIndex(await store.get(META_KEY))) return undefined;
  const directory = await listAll(store, LANES_RANGE);
  const wanted = directory.entries
    .flatMap(({ key }) => parseLaneKey(key) ?? [])
    .filter((lane) => mayMatch(listing, lane));
  const { pending = [], listed = [] } = Object.groupBy(wanted, ({ state }) =>
    state === "pending" ? "pending" : "listed",
  );
  return {
    store,
    revision,
    lanes: await withoutEmpty(
      store,
      listed.map(({ prefix }) => prefix),
    ),
    pendingIn: (
      await withoutEmpty(
        store,
        pending.map(({ queue }) => readyRange(queue).start),
      )
    ).map((prefix) => prefix.split("/")[1] as string),
    hasRunning: listing.states?.includes("running") ?? true,
  };
}

/**
 * The distinct prefixes, without most of those that have no key. The directory keeps the lanes of
 * queues that are long gone, and one read can rule out many of them.
 */
async function withoutEmpty(store: Store, prefixes: readonly string[]): Promise<string[]> {
  const sorted = [...new Set(prefixes)].sort();
  if (sorted.length <= LANES_PER_READ) return sorted;
  const groups = Map.groupBy(sorted, (_, index) => Math.floor(index / LANES_PER_READ)).values();
  const kept = await mapConcurrent([...groups], async (group) => {
    const range = { start: group[0] as string, end: prefixEnd(group.at(-1) as string) };
    const { entries, more } = await store.range(range, { limit: LANES_PER_READ, keysOnly: true });
    const reached = (more && entries.at(-1)?.key) || range.end;
    return group.filter(
      (each) => each > reached || entries.some(({ key }) => key.startsWith(each)),
    );
  });
  return kept.flat();
}

function mayMatch({ states, queues, names, roots }: Selection, lane: Lane): boolean {
  return (
    (states?.some((state) => state === lane.state) ?? true) &&
    (queues?.includes(lane.queue) ?? true) &&
    (names?.includes(lane.name) ?? true) &&
    !(roots && lane.hasChildren)
  );
}

/** Reads one lane or queue, in pages that grow. */
export class GrowingPages {
  /** The last key read; `undefined` before the first page, and after the last. */
  lastKey: string | undefined;
  readonly #store: Store;
  /** Only on etcd. For a first page, it remembers how far the previous list had to read. */
  readonly #reader: PageReader | undefined;
  #usesReader = true;
  #range: KeyRange;
  #limit: number;

  constructor(store: Store, range: KeyRange, firstLimit: number) {
    this.#store = store;
    this.#reader = store.hasLosslessWatches ? undefined : new PageReader(store);
    this.#range = range;
    this.#limit = Math.min(firstLimit, RANGE_LIMIT_MAX);
  }

  /** The next entries. */
  async read(keysOnly = false): Promise<readonly Entry[]> {
    const limit = this.#limit;
    const source = (this.#usesReader && this.#reader) || this.#store;
    // etcd counts the keys of a range anyway.
    const count = this.#reader !== undefined;
    const page = await source.range(this.#range, { limit, keysOnly, count });
    const isFirst = this.lastKey === undefined;
    if (isFirst || source === this.#store) this.#usesReader = (page.count ?? 0) > SHORT_RANGE_KEYS;
    this.lastKey = page.more ? page.entries.at(-1)?.key : undefined;
    if (this.lastKey) this.#range = { start: afterKey(this.lastKey), end: this.#range.end };
    this.#limit = Math.min(4 * limit, RANGE_LIMIT_MAX);
    return page.entries;
  }
}

/** The tasks of an entry under `by/` that may match. */
export function tasksInLane({ prefix, names, sinceMs }: Selection, entry: Entry): TimePosition[] {
  const key = parseByKey(entry.key);
  const isWanted = ({ id, ms }: TimePosition) => ms >= sinceMs && id.startsWith(prefix);
  if (!key?.id.startsWith("#")) return key && isWanted(key) ? [key] : [];
  if (entry.key.includes(`/${MIXED}/`) && lacksNames(entry, names)) return [];
  const ends = readOr(entry, decodeSharedEnds);
  return (ends?.ids ?? []).flatMap((id, index) => {
    const name = ends?.names?.[index];
    if (name !== undefined && names && !names.includes(name)) return [];
    const task = { id, ms: key.ms - (ends?.earlierMs[index] ?? 0) };
    return isWanted(task) ? [task] : [];
  });
}

/** The task of an entry under `ready/`, if it may match. */
export function tasksInQueue(selection: Selection, entry: Entry): TimePosition[] {
  const { prefix, names, roots, sinceMs } = selection;
  if (lacksNames(entry, names)) return [];
  const ready = readOr(entry, decodeReady);
  if (!ready?.id.startsWith(prefix) || (roots && ready.parent)) return [];
  if (names && !names.includes(ready.name)) return [];
  // Not every entry says since when its task is pending.
  const changedMs = ready.attempt === undefined ? ready.spec?.createdAt : ready.since;
  if (changedMs !== undefined && changedMs < sinceMs) return [];
  return [{ id: ready.id, ms: queuedMs(entry.key) }];
}

/** Rules out most entries of other task types, at a fraction of the cost of decoding them. */
function lacksNames({ value }: Entry, names: Selection["names"]): boolean {
  if (!names) return false;
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  return !names.some((name) => bytes.includes(`"${name}"`));
}

/**
 * The cleanup index: keys that belong to a task, but outlast the commit that removes it.
 * compat(data): that commit has no space for them, and may come from a version that does not know
 * them.
 *
 * An entry is written with its task's spec, or later under a guard that the task exists. So its
 * task is gone once the spec was absent at a later revision, whoever has the id now. Its name and
 * the keys that it lists must differ from those of any other task with the id.
 *
 * Every deletion is guarded by the entry, which goes last. So any number of processes may clean up
 * at once, and one that dies leaves the rest to the Beat (`beat/cleaner.ts`).
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { deleteRange } from "../../store/delete-range.ts";
import { isKey, PART_OPS_MAX } from "../../store/limits.ts";
import { PageReader, type RangeSource } from "../../store/page-reader.ts";
import { del, keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import {
  afterKey,
  type KeyRange,
  keyRange,
  overlap,
  pagesOf,
  prefixRange,
} from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import {
  cleanupBelowRange,
  cleanupKey,
  cleanupRange,
  idOfCleanupKey,
} from "../keys/cleanup-keys.ts";
import { taskKey } from "../keys/keyspace.ts";
import { readOr } from "../read/task-reader.ts";
import { type Decoder, decoder, isListOf } from "../records/record-members.ts";
import { encodeRecord } from "../records/records.ts";

/** What to delete once a task is gone. */
export interface CleanupRecord {
  /** At most 31. */
  readonly keys?: readonly string[];
  /** All keys that begin with this. */
  readonly prefix?: string;
}

const TASKS_AT_ONCE = 96;
/** Few, because a store may return the tasks' records with their keys, and these may be large. */
const SPECS_AT_ONCE = 25;

const KINDS = {
  key: isKey,
  keys: (value: unknown) => isListOf(value, isKey) && (value as string[]).length < PART_OPS_MAX,
};
const CLEANUP = { keys: "keys?", prefix: "key?" } as const;
const decodeCleanup: Decoder<CleanupRecord> = decoder<
  { key: string; keys: readonly string[] },
  typeof CLEANUP,
  CleanupRecord
>(KINDS, CLEANUP);

/** Adds an entry for a task. */
export function cleanupWrite(id: string, name: string, record: CleanupRecord): Write {
  return put(cleanupKey(id, name), encodeRecord(record));
}

/** Cleans up after tasks: ids, each with a revision at which no task had it. */
export async function cleanUpAfter(
  store: Store,
  gone: ReadonlyMap<string, Revision>,
): Promise<void> {
  const ranges = [...gone.keys()].map(cleanupRange).sort((a, b) => (a.start < b.start ? -1 : 1));
  const isOver = ({ key, modRevision }: Entry) =>
    modRevision <= (gone.get(idOfCleanupKey(key) ?? "") ?? 0);
  while (ranges.length > 0) {
    const entries = await entriesIn(store, ranges.splice(0, TASKS_AT_ONCE));
    await carryOut(store, entries.filter(isOver));
  }
}

/**
 * The entries in sorted ranges, and some between them. Tasks that are removed together mostly have
 * adjacent ids, so one read tends to cover them all.
 */
async function entriesIn(source: RangeSource, ranges: readonly KeyRange[]): Promise<Entry[]> {
  const span = { start: ranges[0]?.start ?? "", end: ranges.at(-1)?.end ?? "" };
  const reader = ranges.length > 1 ? new PageReader(source) : source;
  const { entries, more } = await reader.range(span, { limit: 4 * ranges.length });
  if (!more) return [...entries];
  const rest = { ...span, start: afterKey(entries.at(-1)?.key ?? "") };
  const found = [...entries];
  await mapConcurrent(
    ranges.filter(({ end }) => end > rest.start),
    async (range) => {
      for await (const page of pagesOf(source, overlap(range, rest))) found.push(...page.entries);
    },
  );
  return found;
}

/** The same, and first after the tasks that were below them, which a repetition would not find. */
export async function cleanUpTrees(
  store: Store,
  gone: ReadonlyMap<string, Revision>,
): Promise<void> {
  await readBounded(store, [...gone.keys()], async (id, store) => {
    for await (const { entries } of pagesOf(store, cleanupBelowRange(id))) {
      await cleanUpOrphans(store, entries);
    }
  });
  await cleanUpAfter(store, gone);
}

/** Reads the tasks of some entries, and cleans up after those that are gone. */
export async function cleanUpOrphans(store: Store, entries: readonly Entry[]): Promise<void> {
  const owned = entries.flatMap((entry) => {
    const id = idOfCleanupKey(entry.key);
    return id === undefined ? [] : [{ entry, spec: taskKey(id, "spec") }];
  });
  const specs = new Set(owned.map(({ spec }) => spec));
  const created = await createRevisions(store, specs);
  const orphans = owned.flatMap(({ entry, spec }) => {
    const at = created.get(spec);
    return at !== undefined && at <= entry.modRevision ? [] : [entry];
  });
  await carryOut(store, orphans);
}

/** When these specs were created. They are read together until too much lies between them. */
async function createRevisions(store: Store, specs: ReadonlySet<string>) {
  const created = new Map<string, Revision | undefined>();
  const left = [...specs].sort();
  while (left.length > 1) {
    const keys = left.slice(0, SPECS_AT_ONCE);
    const span = { start: keys[0] ?? "", end: afterKey(keys.at(-1) ?? "") };
    const { entries, more } = await store.range(span, { limit: 4 * keys.length, keysOnly: true });
    if (more) break;
    for (const { key, createRevision } of entries) created.set(key, createRevision);
    left.splice(0, keys.length);
  }
  await readBounded(store, left, async (key, store) => {
    const { entries } = await store.range(keyRange(key), { limit: 1, keysOnly: true });
    created.set(key, entries[0]?.createRevision);
  });
  return created;
}

async function carryOut(store: Store, entries: readonly Entry[]): Promise<void> {
  const parts: Part[] = [];
  // A store may return the values too, and those of a stream may be large.
  const inSmallPages: RangeSource = {
    range: (range, options) => store.range(range, { ...options, limit: 128 }),
  };
  for (const entry of entries) {
    const record = readOr(entry, decodeCleanup);
    if (!record) continue;
    const { keys = [], prefix } = record;
    const guards = [keyUnchanged(entry.key, entry.modRevision)];
    if (prefix) await deleteRange(store, prefixRange(prefix), guards, inSmallPages);
    parts.push({ guards, writes: [...new Set([entry.key, ...keys])].map(del) });
  }
  if (parts.length > 0) await commitEach(store, parts);
}

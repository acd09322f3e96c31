/**
 * Deletes the keys that a removed task leaves behind, such as its tag entries and streams.
 *
 * compat(data): the commit that removes a task cannot delete these keys: they may be too many for
 * one commit, and an older version does not know them. So whoever writes such keys also lists them
 * in a *cleanup entry*, `cleanup/{id}#{name}`. After the task is removed, the process that removed
 * it or the Beat (`beat/cleaner.ts`) deletes the listed keys, and then the entry.
 *
 * An entry whose task is gone is an *orphan*. An entry is only written while its task exists, so it
 * is an orphan if the task's spec was absent at a later revision. Ids can be reused, so the entry's
 * name and the listed keys must be unique to one task.
 *
 * Every deletion applies only if the entry is unchanged, and the entry is deleted last. So any
 * number of processes may clean up at once, and after a crash the Beat does the rest.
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
import { type Decoder, decoder, isListOf, type Validators } from "../records/record-schema.ts";
import { encodeRecord } from "../records/records.ts";

/** What to delete once a task is gone. */
export interface CleanupRecord {
  /** At most 31, so that one transaction can delete them together with the entry. */
  readonly keys?: readonly string[];
  /** All keys that begin with this. */
  readonly prefix?: string;
}

const TASKS_AT_ONCE = 96;
/** Few, because a store may return the tasks' records with their keys, and these may be large. */
const SPECS_AT_ONCE = 25;

const VALIDATORS: Validators<{ key: string; keys: readonly string[] }> = {
  key: isKey,
  keys: (value) => isListOf(value, isKey) && (value as string[]).length < PART_OPS_MAX,
};
const decodeCleanup: Decoder<CleanupRecord> = decoder(VALIDATORS, {
  keys: "keys?",
  prefix: "key?",
});

/** The write that adds a cleanup entry for a task. */
export function cleanupWrite(id: string, name: string, record: CleanupRecord): Write {
  return put(cleanupKey(id, name), encodeRecord(record));
}

/** Cleans up after removed tasks. `gone` maps each id to a revision at which no task had it. */
export async function cleanUpAfter(
  store: Store,
  gone: ReadonlyMap<string, Revision>,
): Promise<void> {
  const ranges = [...gone.keys()].map(cleanupRange).sort((a, b) => (a.start < b.start ? -1 : 1));
  const isOrphan = ({ key, modRevision }: Entry) =>
    modRevision <= (gone.get(idOfCleanupKey(key) ?? "") ?? 0);
  while (ranges.length > 0) {
    const entries = await readEntries(store, ranges.splice(0, TASKS_AT_ONCE));
    await deleteWithListedKeys(store, entries.filter(isOrphan));
  }
}

/**
 * Reads the cleanup entries in these sorted ranges, and maybe some between them. Tasks that are
 * removed together mostly have adjacent ids, so this first tries one read that spans all ranges. If
 * that hits its limit, it reads the remaining ranges separately.
 */
async function readEntries(source: RangeSource, ranges: readonly KeyRange[]): Promise<Entry[]> {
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

/**
 * Like {@link cleanUpAfter}, but also for the child tasks, whose ids begin with `{id}/`. They go
 * first, because a call that is repeated after a failure would not find them.
 */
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

/** Processes those entries whose task is gone, or whose id now belongs to a newer task. */
export async function cleanUpOrphans(store: Store, entries: readonly Entry[]): Promise<void> {
  const owned = entries.flatMap((entry) => {
    const id = idOfCleanupKey(entry.key);
    return id === undefined ? [] : [{ entry, spec: taskKey(id, "spec") }];
  });
  const specs = new Set(owned.map(({ spec }) => spec));
  const created = await readCreateRevisions(store, specs);
  const orphans = owned.flatMap(({ entry, spec }) => {
    const createdAt = created.get(spec);
    return createdAt !== undefined && createdAt <= entry.modRevision ? [] : [entry];
  });
  await deleteWithListedKeys(store, orphans);
}

/**
 * The revision at which each of these spec keys was created; none for a key that is absent. It
 * reads several keys with one range read, until a range contains too many other keys, and reads the
 * rest one by one.
 */
async function readCreateRevisions(store: Store, specs: ReadonlySet<string>) {
  const created = new Map<string, Revision | undefined>();
  const unread = [...specs].sort();
  while (unread.length > 1) {
    const keys = unread.slice(0, SPECS_AT_ONCE);
    const span = { start: keys[0] ?? "", end: afterKey(keys.at(-1) ?? "") };
    const { entries, more } = await store.range(span, { limit: 4 * keys.length, keysOnly: true });
    if (more) break;
    for (const { key, createRevision } of entries) created.set(key, createRevision);
    unread.splice(0, keys.length);
  }
  await readBounded(store, unread, async (key, store) => {
    const { entries } = await store.range(keyRange(key), { limit: 1, keysOnly: true });
    created.set(key, entries[0]?.createRevision);
  });
  return created;
}

async function deleteWithListedKeys(store: Store, entries: readonly Entry[]): Promise<void> {
  const parts: Part[] = [];
  // Small pages, because a store may ignore `keysOnly`, and the values of a stream may be large.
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

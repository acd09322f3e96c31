/**
 * The source's side of `etask store copy`, which moves an embedded store to PostgreSQL: checks that
 * no process uses the source, reads and writes its marker, and reads its entries page by page.
 *
 * `meta` is the one record that describes a store, such as the version of its data layout. The copy
 * adds a marker to it that says where the store has moved, and apps refuse a marked store.
 */

import type { Clock } from "../../base/time/clock.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import { afterKey, type KeyRange, keyRange, pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, LeaseId, Revision, Store } from "../../store/store.ts";
import { StoreRefusedError } from "../../store/store-errors.ts";
import { familyOfKey } from "../../task/keys/families.ts";
import { AGENTS_RANGE, LEADER_KEY, META_KEY, WORKERS_RANGE } from "../../task/keys/keyspace.ts";
import { LAYOUT_VALID_MS } from "../../task/processes/layout-monitor.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { readMeta, StoreMovedError } from "../../task/records/meta.ts";
import { decodeMarker, type MovedMarker, withoutMarker } from "../../task/records/moved-marker.ts";
import { decodeObject } from "../../task/records/record-schema.ts";

/**
 * How long the copy waits after it has written the marker. By then every producer has read `meta`
 * again, and its earlier commits have been applied.
 */
export const NOTICE_MS: number = LAYOUT_VALID_MS + 2_000;

/**
 * How long to wait for the leases of dead processes to be removed. An embedded store removes
 * expired leases only while it is open, twice a second.
 */
const EXPIRY_MS = 1_500;
const PROCESSES_SHOWN_MAX = 5;
const EVERYTHING = prefixRange("");

/** The `meta` of a source. */
export interface SourceMeta {
  readonly revision: Revision;
  /** The value without a marker. */
  readonly unmarked: Uint8Array;
  readonly marker: MovedMarker | undefined;
}

/** The size of a copy. */
export interface CopySize {
  readonly tasks: number;
  readonly records: number;
  readonly bytes: number;
}

/** A part of the source, with the entries that the target must have in its range. */
export interface SourcePage {
  readonly range: KeyRange;
  readonly entries: readonly Entry[];
  /** The leases of the entries that were left out. */
  readonly leases: readonly LeaseId[];
}

/**
 * Reads the source's `meta`, with or without a marker.
 *
 * @throws StoreError unless an app has used the store, and this release reads its layout.
 */
export async function readSourceMeta(source: Store): Promise<SourceMeta> {
  const entry = await source.get(META_KEY);
  if (!entry) {
    throw new StoreRefusedError(`No app has used ${source.url}. Check the name of the folder.`);
  }
  const { value, modRevision: revision } = entry;
  try {
    readMeta(entry);
    return { revision, unmarked: value, marker: undefined };
  } catch (error) {
    if (!(error instanceof StoreMovedError)) throw error;
  }
  const unmarked = withoutMarker(value);
  // Called only to check the layout.
  readMeta({ value: unmarked });
  return { revision, unmarked, marker: decodeMarker(value) };
}

/**
 * Replaces `meta` with a compare-and-swap, and returns its new revision.
 *
 * @throws StoreError if it has changed since `revision`.
 */
export async function replaceMeta(
  source: Store,
  revision: Revision,
  value: Uint8Array,
): Promise<Revision> {
  const guards = [keyUnchanged(META_KEY, revision)];
  const writes = [put(META_KEY, value)];
  // If the response is lost, the store reads the `witness` key to see whether the write applied.
  const [result] = await source.commit([{ guards, writes, witness: META_KEY }]);
  if (result?.applied) return result.revision;
  throw new StoreRefusedError(
    `Another process has marked ${source.url}, lifted its mark or changed its layout. If no ` +
      "other run of etask store copy is under way, run the command again.",
  );
}

/**
 * Checks that no worker, Beat or agent uses the source.
 *
 * @throws StoreRefusedError (`STORE_REFUSED`) naming those that are alive.
 */
export async function requireStopped(source: Store, clock: Clock): Promise<void> {
  if ((await liveProcesses(source)).length === 0) return;
  await clock.sleep(EXPIRY_MS);
  const live = await liveProcesses(source);
  if (live.length === 0) return;
  throw new StoreRefusedError(
    `${source.url} is in use by ${live.join(", ")}. Stop all workers, Beats and agents, then run ` +
      "the command again. One that was killed counts until its lease has expired.",
  );
}

async function liveProcesses(source: Store): Promise<string[]> {
  const kinds = [
    ["a worker", WORKERS_RANGE],
    ["a Beat", keyRange(LEADER_KEY)],
    ["an agent", AGENTS_RANGE],
  ] as const;
  const live: string[] = [];
  for (const [kind, range] of kinds) {
    const { entries } = await source.range(range, { limit: PROCESSES_SHOWN_MAX });
    for (const entry of entries.filter(({ lease }) => lease !== undefined)) {
      const { host = "an unknown host", pid = "unknown" } = readOr(entry, decodeObject) ?? {};
      live.push(`${kind} (process ${pid} on ${host})`);
    }
  }
  return live;
}

/**
 * Yields the entries to copy, in pages that the store limits in number and in bytes. The pages' key
 * ranges have no gaps, so a comparison also finds surplus keys in the target. `meta` is yielded
 * without its marker. Entries on a lease are left out, because they belong to a process.
 */
export async function* sourcePages(source: Store, meta: SourceMeta): AsyncGenerator<SourcePage> {
  let { start } = EVERYTHING;
  for await (const { entries: all, more } of pagesOf(source, EVERYTHING)) {
    const last = all.at(-1);
    const end = more && last ? afterKey(last.key) : EVERYTHING.end;
    const entries = all
      .filter(({ lease }) => lease === undefined)
      .map((entry) => (entry.key === META_KEY ? { ...entry, value: meta.unmarked } : entry));
    yield { range: { start, end }, entries, leases: all.flatMap(({ lease }) => lease ?? []) };
    start = end;
  }
}

/** Counts what a copy would hold. `onLease` is awaited for each entry that is left out. */
export async function measureSource(
  source: Store,
  meta: SourceMeta,
  onLease?: (lease: LeaseId) => Promise<void>,
): Promise<CopySize> {
  const size = { tasks: 0, records: 0, bytes: 0 };
  for await (const { entries, leases } of sourcePages(source, meta)) {
    for (const { key, value } of entries) {
      if (key.endsWith("#spec") && familyOfKey(key) === "task") size.tasks += 1;
      size.records += 1;
      size.bytes += key.length + value.byteLength;
    }
    for (const lease of leases) await onLease?.(lease);
  }
  return size;
}

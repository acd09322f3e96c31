/**
 * Implements `etask store upgrade`, which raises a live store's *layout* (its format version).
 *
 * A process refuses a layout that is newer than it knows. So the upgrade first reads the records of
 * all workers, the leading Beat and all nodes, each of which states the newest layout that it
 * reads. It changes nothing if any of them would be locked out. Otherwise it raises the layout, and
 * then fills the index of tasks (`index-fill.ts`).
 */
import { listAll } from "../../coordination/follower.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import { type KeyRange, keyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import {
  AGENTS_RANGE,
  AWAY_RANGE,
  LEADER_KEY,
  META_KEY,
  nameOfKey,
  WORKERS_RANGE,
} from "../keys/keyspace.ts";
import { NODES_RANGE } from "../keys/node-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { encodeLayout, LAYOUT_MAX, readMeta } from "../records/meta.ts";
import { decodeObject } from "../records/record-schema.ts";
import { ALL_UNINDEXED, type FillDeps, fillIndex } from "./index-fill.ts";

/** A known process that does not read the newest layout. */
export interface OlderProcess {
  readonly kind: "worker" | "beat" | "node";
  readonly name: string;
  readonly host: string;
}

/** The outcome of {@link upgradeLayout}. */
export interface LayoutUpgrade {
  readonly from: number;
  readonly to: number;
  readonly changed: boolean;
  /** An earlier upgrade has raised the layout, and not yet filled the index of tasks. */
  readonly resumes?: true;
  /** The processes that prevent the upgrade. */
  readonly older: readonly OlderProcess[];
}

/** Options of {@link upgradeLayout}. */
export interface UpgradeOptions extends FillDeps {
  readonly dryRun?: boolean | undefined;
}

/**
 * Raises the layout to the newest one, unless a known process is older, or completes an upgrade
 * that was interrupted. Returns `undefined` if no app has opened the store yet.
 *
 * @throws SchemaVersionError (`SCHEMA_VERSION`) when the layout is newer than this release.
 */
export async function upgradeLayout(
  store: Store,
  options: UpgradeOptions,
): Promise<LayoutUpgrade | undefined> {
  const entry = await store.get(META_KEY);
  if (!entry) return undefined;
  const meta = readMeta(entry);
  const from = meta.schema;
  const older = from < LAYOUT_MAX ? await olderProcesses(store) : [];
  const resumes = meta.unindexed !== undefined;
  const plan = { from, to: LAYOUT_MAX, changed: false, older, ...(resumes && { resumes }) };
  if (options.dryRun || older.length > 0 || (from === LAYOUT_MAX && !resumes)) return plan;
  if (from < LAYOUT_MAX) {
    const guards = [keyUnchanged(META_KEY, entry.modRevision)];
    const writes = [put(META_KEY, encodeLayout(LAYOUT_MAX, { ...meta, unindexed: ALL_UNINDEXED }))];
    const [result] = await store.commit([{ guards, writes, witness: META_KEY }]);
    if (!result?.applied) {
      throw new StoreBusyError(
        "Another process has just changed the layout. Run the command again.",
      );
    }
  }
  await fillIndex(store, options);
  return { ...plan, changed: true };
}

async function olderProcesses(store: Store): Promise<OlderProcess[]> {
  const list = async (range: KeyRange) => (await listAll(store, range)).entries;
  // A node that is switched off counts too. A node may have a record in each of these ranges. The
  // map keeps the last one, so the ranges are ordered from least to most reliable.
  const records = await Promise.all([AWAY_RANGE, NODES_RANGE, AGENTS_RANGE].map(list));
  const nodes = new Map(records.flat().map((entry) => [nameOfKey(entry.key), entry]));
  return [
    ...olderAmong("worker", await list(WORKERS_RANGE)),
    ...olderAmong("beat", await list(keyRange(LEADER_KEY))),
    ...olderAmong("node", [...nodes.values()]),
  ];
}

/** A record without `layout`, or an unreadable one, counts as older. */
function olderAmong(kind: OlderProcess["kind"], entries: readonly Entry[]): OlderProcess[] {
  return entries.flatMap((entry) => {
    const { layout = 1, host = "an unknown host" } = readOr(entry, decodeObject) ?? {};
    if (Number(layout) >= LAYOUT_MAX) return [];
    return [{ kind, name: nameOfKey(entry.key), host: String(host) }];
  });
}

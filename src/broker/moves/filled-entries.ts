/**
 * compat(data): an upgrade gives each stored task an entry of its own under `by/`
 * (`task/processes/index-fill.ts`). It cannot note that key in the task's entry under `expire/`,
 * which applies only at its own revision. So the tasks from before the end of an upgrade are read
 * when they are removed.
 */
import { readBounded } from "../../store/bounded-reads.ts";
import { del, lastWrites, type Part } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { META_KEY, parseTaskKey } from "../../task/keys/keyspace.ts";
import { readOr, readTask } from "../../task/read/task-reader.ts";
import { decodeMeta } from "../../task/records/decode.ts";
import { byEntry } from "../../task/records/index-entries.ts";
import { INDEX_LAYOUT } from "../../task/records/meta.ts";
import { isEnded } from "../../task/records/state-record.ts";
import { readExpire } from "./sweep.ts";

/** The parts that remove an entry under `expire/` with its tasks. The first deletes the entry. */
export interface Removal {
  readonly entry: Entry;
  readonly parts: readonly Part[];
}

/** The parts of these removals in order, with the deletion of what an upgrade may have written. */
export async function withFilledEntries(
  store: Store,
  removals: readonly Removal[],
): Promise<Part[]> {
  const unsure = new Set(removals.filter(({ entry }) => !namesOwnKey(entry)));
  const filledAt = unsure.size === 0 ? 0 : await fillRevision(store);
  // compat(data): `etask store repair` indexes a task that an older release has ended later. It
  // shares no entry.
  const isOlder = ({ key, modRevision }: Entry) =>
    modRevision < filledAt || (filledAt > 0 && !key.includes("#"));
  const older = [...unsure].filter(({ entry }) => isOlder(entry));
  const olderParts = new Set(older.flatMap(({ parts }) => parts));
  const parts = removals.flatMap(({ parts }) => parts);
  if (olderParts.size === 0) return parts;
  return readBounded(store, parts, (part, view) =>
    olderParts.has(part) ? withEntryOfTask(view, part) : part,
  );
}

function namesOwnKey({ value }: Entry): boolean {
  const record = readExpire(value);
  return (record?.ids ? record.endedAt : record?.listed) !== undefined;
}

/** A revision after which no upgrade has written an entry. */
async function fillRevision(store: Store): Promise<number> {
  const entry = await store.get(META_KEY);
  const meta = entry && readOr(entry, decodeMeta);
  if (!meta || meta.schema < INDEX_LAYOUT) return 0;
  return meta.unindexed === undefined ? entry.modRevision : Number.POSITIVE_INFINITY;
}

/** A part's first key under `task/` is of its own task. Those of a workflow's children follow. */
async function withEntryOfTask(store: Store, part: Part): Promise<Part> {
  const [id] = part.writes.flatMap(({ key }) => parseTaskKey(key)?.id ?? []);
  const task = id === undefined ? undefined : await readTask(store, id);
  if (!task?.state || !isEnded(task.state)) return part;
  const deletes = byEntry(task.spec, task.state).map(({ key }) => del(key));
  return { ...part, writes: lastWrites([...part.writes, ...deletes]) };
}

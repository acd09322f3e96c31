/**
 * Applies writes to the LMDB tables of the embedded store, with the semantics of etcd. The writer
 * calls `makeChange` within a transaction, after it has checked any conditions. That updates the
 * entries, the index of keys by lease (`attached`), the log of changes from which watches and reads
 * of the past are served, and the store's revision.
 */
import type { Write } from "../part.ts";
import type { LeaseId, Revision } from "../store.ts";
import type { PackedKey } from "./packing.ts";
import {
  type Change,
  changeBytes,
  decodeHead,
  decodeNumber,
  encodeEntry,
  encodeLog,
  encodeNumber,
  historyKey,
} from "./records.ts";
import { META, type Tables, textOf } from "./tables.ts";

/** The revision of an empty store, as in etcd. */
export const FIRST_REVISION: Revision = 1;

/**
 * The size at which the changes of one revision are split into another log record. A record is
 * larger only if it holds a single change. LMDB stores large values in whole pages of 4 KiB, and
 * this size fills four of them without compression.
 */
const LOG_RECORD_BYTES = 16_352;

/** The newest revision. Call it within a snapshot or transaction. */
export function storedRevision({ meta }: Tables): Revision {
  return decodeNumber(meta.get(META.revision)) || FIRST_REVISION;
}

/**
 * Returns the encoded entry at a key as it was before the current commit, and caches it in
 * `key.record`, which is `null` until then. Call it within a transaction.
 */
export function recordAt({ entriesByBytes }: Tables, key: PackedKey): Buffer | undefined {
  if (key.record !== null) return key.record;
  // `getBinaryFast` returns a buffer that LMDB's binding reuses, so the bytes are copied.
  const found = entriesByBytes.getBinaryFast(key);
  key.record = found && Buffer.allocUnsafe(found.length);
  if (found !== undefined) key.record?.set(found.subarray(0, found.length));
  return key.record;
}

/**
 * Applies `writes` at one new revision and logs them. Returns the resulting revision, which is the
 * previous one if nothing changed. Call it within a transaction; each key may appear only once.
 */
export function makeChange(
  tables: Tables,
  writes: readonly Write<PackedKey>[],
  time: number,
): Revision {
  const before = storedRevision(tables);
  const revision = before + 1;
  const changes: Change[] = [];
  for (const write of writes) {
    const change = makeWrite(tables, write, revision);
    if (change !== undefined) changes.push(change);
  }
  if (changes.length === 0) return before;
  appendLog(tables, revision, time, changes);
  tables.meta.putSync(META.revision, encodeNumber(revision));
  return revision;
}

/** Applies one write and returns it for the log; `undefined` if the key to delete is absent. */
function makeWrite(
  tables: Tables,
  write: Write<PackedKey>,
  revision: Revision,
): Change | undefined {
  const { entriesByBytes, attached } = tables;
  const { key } = write;
  const before = recordAt(tables, key);
  // The head is the entry's metadata: its revisions, version and lease.
  const head = before && decodeHead(before);
  const lease = write.op === "put" ? write.lease : undefined;
  if (head?.lease !== undefined && head.lease !== lease) {
    attached.removeSync(attachment(head.lease, textOf(key)));
  }
  if (write.op === "delete") {
    if (before === undefined) return undefined;
    entriesByBytes.removeSync(key);
    return { key, before, after: undefined };
  }
  const after = encodeEntry(
    {
      createRevision: head?.createRevision ?? revision,
      modRevision: revision,
      version: (head?.version ?? 0) + 1,
      lease,
    },
    write.value,
  );
  entriesByBytes.putSync(key, after);
  if (lease !== undefined && head?.lease !== lease) {
    attached.putSync(attachment(lease, textOf(key)), Buffer.alloc(0));
  }
  return { key, before, after };
}

/** The key in {@link Tables.attached} that records that `key` is attached to `lease`. */
export function attachment(lease: LeaseId, key: string): string {
  return `${lease}/${key}`;
}

function appendLog(
  { log }: Tables,
  revision: Revision,
  time: number,
  changes: readonly Change[],
): void {
  let recordIndex = 0;
  let bytes = 0;
  let record: Change[] = [];
  const flushRecord = () => {
    log.putSync(historyKey(revision, recordIndex), encodeLog(time, record));
    recordIndex += 1;
    bytes = 0;
    record = [];
  };
  for (const change of changes) {
    const changeSize = changeBytes(change);
    if (record.length > 0 && bytes + changeSize > LOG_RECORD_BYTES) flushRecord();
    record.push(change);
    bytes += changeSize;
  }
  flushRecord();
}

/**
 * Reads and trims the history of the embedded store. Every change is appended to the LMDB table
 * `log` under its revision, in one or more records. Watches and reads of past revisions use that
 * log.
 *
 * History is removed in two steps. *Compacting* only stores the revision below which reads are
 * refused. *Trimming*, which the write loop does in the background, deletes the log records that
 * are compacted, too old or too many.
 */
import type { Revision } from "../store.ts";
import { storedRevision } from "./change.ts";
import { compactRevision } from "./reading.ts";
import { encodeNumber, historyKey, logRevision, logTime } from "./records.ts";
import { META, type Tables } from "./tables.ts";

/** The changes of one revision, as logged. */
export interface LoggedRevision {
  readonly revision: Revision;
  readonly records: readonly Buffer[];
  /** Size of its log records, for caches. */
  readonly bytes: number;
}

/** Bounds of one read of the log: it ends with the revision that reaches either of them. */
const READ_REVISIONS_MAX = 1_000;
const READ_BYTES_MAX = 1_048_576;

/** Most log records that are kept, whatever their age. */
const HISTORY_RECORDS_MAX = 2_000_000;

/** Log size beyond which history is kept for {@link OVERSIZED_KEPT_MS} only. */
const HISTORY_BYTES_MAX = 268_435_456;

/**
 * Age up to which an oversized log is kept: three heartbeats of a watch, and as much as etcd keeps
 * when it is full.
 */
const OVERSIZED_KEPT_MS = 30_000;

/** One step of trimming ends with the revision that reaches this many records. */
const TRIM_RECORDS_MAX = 1_000;

/**
 * Trimming by age starts only when the oldest record is this many times as old as the retention
 * time. It therefore runs rarely, and removes many records at once.
 */
const TRIM_SLACK = 1.1;

/** A bounded number of the revisions above `after`, in order. Call it within a snapshot. */
export function readHistory(tables: Tables, after: Revision): LoggedRevision[] {
  const revisions: { revision: Revision; records: Buffer[]; bytes: number }[] = [];
  let bytes = 0;
  for (const { key, value } of tables.log.getRange({ start: historyKey(after + 1, 0) })) {
    const revision = logRevision(key);
    let last = revisions.at(-1);
    if (last?.revision !== revision) {
      if (revisions.length >= READ_REVISIONS_MAX || bytes >= READ_BYTES_MAX) break;
      last = { revision, records: [], bytes: 0 };
      revisions.push(last);
    }
    last.records.push(value);
    last.bytes += value.byteLength;
    bytes += value.byteLength;
  }
  return revisions;
}

/**
 * Forgets the history below `revision`, which must not exceed the newest: reads and watches from
 * below fail from now on. The records are removed later, step by step.
 */
export function compactHistory(tables: Tables, revision: Revision): void {
  if (revision <= compactRevision(tables)) return;
  tables.meta.putSync(META.compacted, encodeNumber(revision));
}

/** Whether there is history to remove: compacted, older than `historyMs`, or too large. */
export function trimIsDue(tables: Tables, now: number, historyMs: number): boolean {
  const retentionMs = retentionMsOf(tables, historyMs, HISTORY_BYTES_MAX);
  for (const { key, value } of tables.log.getRange({ limit: 1 })) {
    if (logRevision(key) <= compactRevision(tables)) return true;
    return logTime(value) < now - retentionMs * TRIM_SLACK || excessRecords(tables) > 0;
  }
  return false;
}

/**
 * Removes some of the oldest history in whole revisions and records how far it is gone. Call it
 * within a transaction. Returns whether more may be left to remove.
 */
export function trimHistory(
  tables: Tables,
  now: number,
  historyMs: number,
  bytesMax: number = HISTORY_BYTES_MAX,
): boolean {
  const retentionMs = retentionMsOf(tables, historyMs, bytesMax);
  const compacted = compactRevision(tables);
  const excessCount = excessRecords(tables);
  const keys: Buffer[] = [];
  let last = 0;
  let more = false;
  for (const { key, value } of tables.log.getRange({})) {
    const revision = logRevision(key);
    if (revision !== last) {
      const isDue =
        revision <= compacted || logTime(value) < now - retentionMs || keys.length < excessCount;
      more = isDue && keys.length >= TRIM_RECORDS_MAX;
      if (!isDue || more) break;
      last = revision;
    }
    keys.push(key);
  }
  for (const key of keys) tables.log.removeSync(key);
  compactHistory(tables, Math.min(last, storedRevision(tables)));
  return more;
}

/** By how many records the log exceeds its maximum; negative if it is below. */
function excessRecords(tables: Tables): number {
  return logStats(tables).entryCount - HISTORY_RECORDS_MAX;
}

/** How long history is retained: normally `historyMs`, but less while the log is oversized. */
function retentionMsOf(tables: Tables, historyMs: number, bytesMax: number): number {
  const { pageSize, treeLeafPageCount, overflowPages } = logStats(tables);
  const isOversized = (treeLeafPageCount + overflowPages) * pageSize > bytesMax;
  return isOversized ? Math.min(historyMs, OVERSIZED_KEPT_MS) : historyMs;
}

/** LMDB's statistics of the log, which cost no read; the binding's types lack them. */
function logStats({ log }: Tables) {
  return log.getStats() as {
    readonly entryCount: number;
    readonly pageSize: number;
    readonly treeLeafPageCount: number;
    readonly overflowPages: number;
  };
}

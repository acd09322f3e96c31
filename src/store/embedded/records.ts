/**
 * Encodes and decodes the values ("records") that the embedded store keeps in its LMDB tables: the
 * current entry of each key, the log of changes, and leases.
 */

import { ChangedKeys, type KeyRange } from "../range.ts";
import type { Entry, LeaseId, Revision, WatchEvent } from "../store.ts";
import type { KeyBytes } from "./tables.ts";

/**
 * Binary format of the records. Numbers are big-endian doubles: exact for safe integers, and their
 * bytes sort like the numbers as long as these are positive, which the keys of the log rely on.
 *
 * - entry: length of the lease id, modification revision, lease id, value; if it was written more
 *   than once, 128 is added to the length, and create revision and version stand before the lease
 *   id
 * - log: wall time, then one event after the other
 * - event: key, entry after (empty if deleted), entry before (empty if there was none), each with
 *   its length in front
 * - lease: time to live and time of the last renewal, both in milliseconds
 *
 * The log holds whole entries, before and after each change: reading the past undoes events,
 * watching replays them, and neither depends on anything that a later commit may change.
 */

/** The metadata of an entry record. */
export interface EntryHead {
  readonly createRevision: Revision;
  readonly modRevision: Revision;
  readonly version: number;
  readonly lease: LeaseId | undefined;
}

/** One change for the log, with encoded entries. */
export interface Change {
  readonly key: KeyBytes;
  readonly after: Uint8Array | undefined;
  readonly before: Uint8Array | undefined;
}

/** A stored lease. */
export interface LeaseRecord {
  readonly ttlMs: number;
  readonly renewedAt: number;
}

const NUMBER_BYTES = 8;
const LENGTH_BYTES = 4;

/** Added to the first byte of an entry that was rewritten; lease ids have at most 64 characters. */
const REWRITTEN = 0x80;

/**
 * Byte offsets in an entry that was rewritten. In an entry that was written only once, the lease id
 * starts at `CREATE_AT` instead.
 */
const CREATE_AT = 1 + NUMBER_BYTES;
const VERSION_AT = CREATE_AT + NUMBER_BYTES;
const HEAD_BYTES_MAX = VERSION_AT + NUMBER_BYTES;
const LOG_KEY_BYTES = NUMBER_BYTES + LENGTH_BYTES;

/** Encodes an entry. */
export function encodeEntry(head: EntryHead, value: Uint8Array): Buffer {
  const { createRevision, modRevision, version, lease = "" } = head;
  const rewritten = version !== 1 || createRevision !== modRevision;
  const leaseAt = rewritten ? HEAD_BYTES_MAX : CREATE_AT;
  const record = Buffer.allocUnsafe(leaseAt + lease.length + value.byteLength);
  record.writeUInt8(lease.length + (rewritten ? REWRITTEN : 0), 0);
  record.writeDoubleBE(modRevision, 1);
  if (rewritten) {
    record.writeDoubleBE(createRevision, CREATE_AT);
    record.writeDoubleBE(version, VERSION_AT);
  }
  if (lease !== "") record.write(lease, leaseAt, "latin1");
  record.set(value, leaseAt + lease.length);
  return record;
}

/** Decodes the metadata of an entry record. */
export function decodeHead(record: Uint8Array): EntryHead {
  const bytes = asBuffer(record);
  const rewritten = bytes.readUInt8(0) >= REWRITTEN;
  const leaseAt = rewritten ? HEAD_BYTES_MAX : CREATE_AT;
  const valueAt = valueStart(bytes);
  const modRevision = bytes.readDoubleBE(1);
  return {
    createRevision: rewritten ? bytes.readDoubleBE(CREATE_AT) : modRevision,
    modRevision,
    version: rewritten ? bytes.readDoubleBE(VERSION_AT) : 1,
    lease: valueAt === leaseAt ? undefined : bytes.toString("latin1", leaseAt, valueAt),
  };
}

/** Decodes an entry. Its value is a view of `record`. */
export function decodeEntry(key: string, record: Uint8Array): Entry {
  const { createRevision, modRevision, version, lease } = decodeHead(record);
  const valueAt = valueStart(record);
  const value = new Uint8Array(
    record.buffer as ArrayBuffer,
    record.byteOffset + valueAt,
    record.byteLength - valueAt,
  );
  const entry = { key, value, createRevision, modRevision, version };
  return lease === undefined ? entry : { ...entry, lease };
}

/** The offset of the value in an entry record, which follows from the record's first byte. */
function valueStart(record: Uint8Array): number {
  const first = record[0] ?? 0;
  return first >= REWRITTEN ? HEAD_BYTES_MAX + first - REWRITTEN : CREATE_AT + first;
}

/**
 * The key of a log record. The changes of one revision may be split over several records, which
 * `part` numbers from 0. Records sort by revision, and then by that number.
 */
export function historyKey(revision: Revision, part: number): Buffer {
  const key = Buffer.allocUnsafe(LOG_KEY_BYTES);
  key.writeDoubleBE(revision, 0);
  key.writeUInt32BE(part, NUMBER_BYTES);
  return key;
}

/** The revision in a log key. */
export function logRevision(key: Uint8Array): Revision {
  return asBuffer(key).readDoubleBE(0);
}

/** Size of a change in a log record. */
export function changeBytes({ key, after, before }: Change): number {
  return (
    3 * LENGTH_BYTES + key.end - key.start + (after?.byteLength ?? 0) + (before?.byteLength ?? 0)
  );
}

/** Encodes a log record. */
export function encodeLog(time: number, changes: readonly Change[]): Buffer {
  let bytes = NUMBER_BYTES;
  for (const change of changes) bytes += changeBytes(change);
  const record = Buffer.allocUnsafeSlow(bytes);
  let at = record.writeDoubleBE(time, 0);
  for (const { key, after, before } of changes) {
    at = record.writeUInt32BE(key.end - key.start, at);
    for (let from = key.start; from < key.end; from += 1) record[at++] = key.bytes[from] ?? 0;
    at = writeField(record, writeField(record, at, after), before);
  }
  return record;
}

/** Writes a length-prefixed field, and returns where it ends. */
function writeField(record: Buffer, at: number, field: Uint8Array | undefined): number {
  const length = field?.length ?? 0;
  const start = record.writeUInt32BE(length, at);
  if (field) record.set(field, start);
  return start + length;
}

/** The wall time of a log record. */
export function logTime(record: Uint8Array): number {
  return asBuffer(record).readDoubleBE(0);
}

/**
 * A changed key with its record before or after the change; `undefined` if it was absent. `isThere`
 * tells whether it was there afterwards.
 */
export type KeyedRecord = readonly [key: string, record: Uint8Array | undefined, isThere: boolean];

/**
 * The changes in a log record that concern a range, with the entries before or after them, which
 * are views of the record. Changes outside the range cost next to nothing.
 */
export function decodeHistory(
  record: Uint8Array,
  range: KeyRange,
  side: "before" | "after",
): KeyedRecord[] {
  const bytes = asBuffer(record);
  const bounds = boundsOf(range);
  const found: KeyedRecord[] = [];
  for (let at = NUMBER_BYTES; at < bytes.length;) {
    // A change is three length-prefixed fields: the key, the entry after, and the entry before.
    const keyAt = at + LENGTH_BYTES;
    const keyEnd = fieldEnd(bytes, at);
    const afterEnd = fieldEnd(bytes, keyEnd);
    at = fieldEnd(bytes, afterEnd);
    if (!isKeyIn(bytes, keyAt, keyEnd, bounds)) continue;
    const [field, end] = side === "after" ? [keyEnd, afterEnd] : [afterEnd, at];
    const start = field + LENGTH_BYTES;
    const entry = start === end ? undefined : bytes.subarray(start, end);
    const isThere = keyEnd + LENGTH_BYTES < afterEnd;
    found.push([bytes.toString("latin1", keyAt, keyEnd), entry, isThere]);
  }
  return found;
}

/**
 * Returns the `watchers` whose range contains a change of a log record. It runs for every change
 * and all watches of a process, so it decodes only the positions of keys.
 */
export function concernedBy<Watcher extends { readonly range: KeyRange }>(
  record: Uint8Array,
  watchers: readonly Watcher[],
): Watcher[] {
  const bytes = asBuffer(record);
  const concerned: Watcher[] = [];
  const changed = new ChangedKeys(() => keysIn(bytes));
  let unmatched = watchers
    .filter(({ range }) => changed.mayTouch(range))
    .map((watcher) => ({ watcher, bounds: boundsOf(watcher.range) }));
  for (let at = NUMBER_BYTES; at < bytes.length && unmatched.length > 0;) {
    const keyAt = at + LENGTH_BYTES;
    const keyEnd = fieldEnd(bytes, at);
    const before = concerned.length;
    for (const { watcher, bounds } of unmatched) {
      if (isKeyIn(bytes, keyAt, keyEnd, bounds)) concerned.push(watcher);
    }
    if (concerned.length > before)
      unmatched = unmatched.filter(({ watcher }) => !concerned.includes(watcher));
    at = fieldEnd(bytes, fieldEnd(bytes, keyEnd));
  }
  return concerned;
}

function* keysIn(record: Buffer): Generator<string, void> {
  for (let at = NUMBER_BYTES; at < record.length;) {
    const keyEnd = fieldEnd(record, at);
    yield record.toString("latin1", at + LENGTH_BYTES, keyEnd);
    at = fieldEnd(record, fieldEnd(record, keyEnd));
  }
}

/** Where a length-prefixed field ends. */
function fieldEnd(bytes: Buffer, at: number): number {
  return at + LENGTH_BYTES + bytes.readUInt32BE(at);
}

/** A range with the first bytes of its start and end. Comparing these rules out most keys. */
interface Bounds {
  readonly range: KeyRange;
  readonly low: number;
  readonly high: number;
}

function boundsOf(range: KeyRange): Bounds {
  return { range, low: range.start.charCodeAt(0) || 0, high: range.end.charCodeAt(0) || 0 };
}

function isKeyIn(bytes: Buffer, start: number, end: number, { range, low, high }: Bounds): boolean {
  const first = bytes[start] ?? 0;
  if (first < low || first > high) return false;
  return (
    compareKey(bytes, start, end, range.start) >= 0 && compareKey(bytes, start, end, range.end) < 0
  );
}

/** Negative if the key in `bytes` sorts before `text`, 0 if they are equal. */
function compareKey(bytes: Buffer, start: number, end: number, text: string): number {
  const length = Math.min(end - start, text.length);
  for (let index = 0; index < length; index += 1) {
    const difference = (bytes[start + index] ?? 0) - text.charCodeAt(index);
    if (difference !== 0) return difference;
  }
  return end - start - text.length;
}

/** The changes of a log record that concern a range, as watches deliver them. */
export function eventsOf(record: Uint8Array, range: KeyRange, modRevision: Revision): WatchEvent[] {
  return decodeHistory(record, range, "after").map(([key, after]) =>
    after === undefined
      ? { type: "delete", key, modRevision }
      : { type: "put", key, modRevision, entry: decodeEntry(key, after) },
  );
}

/** Encodes a lease. */
export function encodeLease({ ttlMs, renewedAt }: LeaseRecord): Buffer {
  const record = Buffer.allocUnsafeSlow(2 * NUMBER_BYTES);
  record.writeDoubleBE(ttlMs, 0);
  record.writeDoubleBE(renewedAt, NUMBER_BYTES);
  return record;
}

/** Decodes a lease. */
export function decodeLease(record: Uint8Array): LeaseRecord {
  const bytes = asBuffer(record);
  return { ttlMs: bytes.readDoubleBE(0), renewedAt: bytes.readDoubleBE(NUMBER_BYTES) };
}

/** Encodes a single number. */
export function encodeNumber(value: number): Buffer {
  const record = Buffer.allocUnsafeSlow(NUMBER_BYTES);
  record.writeDoubleBE(value, 0);
  return record;
}

/** Decodes a single number; 0 if it was never written. */
export function decodeNumber(record: Uint8Array | undefined): number {
  return record === undefined ? 0 : asBuffer(record).readDoubleBE(0);
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer as ArrayBuffer, bytes.byteOffset, bytes.byteLength);
}

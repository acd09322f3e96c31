/**
 * The binary formats between this process and the store's SQL functions.
 *
 * Parameters are sent as arrays in PostgreSQL's binary format: a header of 20 bytes, then each item
 * as a 32-bit length and its bytes. The argument `first` is the array's first subscript, normally
 * 1; some of our SQL functions read an option from it.
 *
 * Entries come back concatenated in one column, as `packed` in `sql/common.ts` writes them. Each
 * has a header of 40 bytes, then its key and its value. The header has the lengths of key and value
 * (32 bits each; -1 for a deletion), then `createRevision`, `modRevision`, `version` and the lease
 * (64 bits each; 0 for no lease).
 */
import { KEY_BYTES_MAX } from "../limits.ts";
import type { KeyRange } from "../range.ts";
import type { Entry, WatchEvent } from "../store.ts";

const OID = { bytea: 17, bigint: 20, int: 23 };
const HEAD_BYTES = 20;
const ENTRY_HEAD_BYTES = 40;
/** The weight of the upper half of a 64-bit number. */
const HIGH = 2 ** 32;
/** The length of NULL. */
const NULL = -1;
/** The 32-bit length prefixes of NULL and of every key length, as four Latin-1 characters each. */
const NULL_TEXT = "\xff".repeat(4);
const LENGTH_TEXTS = Array.from({ length: KEY_BYTES_MAX + 1 }, (_, length) =>
  String.fromCharCode(0, 0, length >> 8, length & 0xff),
);

/** A `bytea[]` with subscripts from `first`. Text is written as UTF-8; `undefined` is NULL. */
export function byteArrays(items: readonly (string | Uint8Array | undefined)[], first = 1): Buffer {
  let bytes = 0;
  for (const item of items) {
    bytes += typeof item === "string" ? Buffer.byteLength(item) : (item?.length ?? 0);
  }
  const array = newArray(OID.bytea, items.length, first, bytes);
  let at = HEAD_BYTES;
  for (const item of items) {
    let length = item?.length ?? NULL;
    if (typeof item === "string") length = array.write(item, at + 4);
    else if (item) array.set(item, at + 4);
    at = writeInt(array, at, length) + Math.max(0, length);
  }
  return array;
}

/**
 * Like {@link byteArrays}, but faster for valid keys. They are ASCII, so they can be joined with
 * their length prefixes into one string, and copied at once.
 */
export function keyArray(keys: readonly (string | undefined)[], first = 1): Buffer {
  let text = "";
  for (const key of keys) text += key === undefined ? NULL_TEXT : LENGTH_TEXTS[key.length] + key;
  const array = newArray(OID.bytea, keys.length, first, text.length - 4 * keys.length);
  array.write(text, HEAD_BYTES, "latin1");
  return array;
}

/** An `int[]`. */
export function ints(items: readonly number[], first = 1): Buffer {
  const array = newArray(OID.int, items.length, first, 4 * items.length);
  let at = HEAD_BYTES;
  for (const item of items) at = writeInt(array, writeInt(array, at, 4), item);
  return array;
}

/** A `bigint[]` of safe integers; `undefined` is NULL. */
export function bigints(items: readonly (number | undefined)[], first = 1): Buffer {
  let bytes = 0;
  for (const item of items) if (item !== undefined) bytes += 8;
  const array = newArray(OID.bigint, items.length, first, bytes);
  let at = HEAD_BYTES;
  for (const item of items) {
    at = writeInt(array, at, item === undefined ? NULL : 8);
    if (item === undefined) continue;
    at = writeInt(array, at, Math.floor(item / HIGH));
    at = writeInt(array, at, item | 0);
  }
  return array;
}

/** Allocates an array for `count` items of `bytes` in all, and writes its header. */
function newArray(oid: number, count: number, first: number, bytes: number): Buffer {
  const array = Buffer.allocUnsafe(HEAD_BYTES + 4 * count + bytes);
  // Dimensions, and whether there may be nulls.
  writeInt(array, 0, 1);
  writeInt(array, 4, 1);
  writeInt(array, 8, oid);
  writeInt(array, 12, count);
  writeInt(array, 16, first);
  return array;
}

/** Writes a big-endian 32-bit integer at `at`, and returns the offset after it. */
function writeInt(buffer: Buffer, at: number, value: number): number {
  buffer[at] = value >> 24;
  buffer[at + 1] = value >> 16;
  buffer[at + 2] = value >> 8;
  buffer[at + 3] = value;
  return at + 4;
}

/** The sorted starts and ends of the union of ranges. */
export function boundsOf(ranges: readonly KeyRange[]): Buffer {
  const bounds: string[] = [];
  const sorted = ranges.filter(({ start, end }) => start < end);
  for (const { start, end } of sorted.sort((a, b) => (a.start < b.start ? -1 : 1))) {
    const last = bounds.at(-1);
    if (last === undefined || last < start) bounds.push(start, end);
    else if (last < end) bounds[bounds.length - 1] = end;
  }
  return byteArrays(bounds);
}

/**
 * An SQL expression that converts a hex column to base64, which is a third shorter. `pg` cannot
 * receive binary columns. compat(data): our SQL functions return hex, as their older versions do.
 */
export function asBase64(hex: string): string {
  return `encode(decode(${hex}, 'hex'), 'base64')`;
}

type Encoding = "hex" | "base64";

/** Decodes a column of packed entries into watch events. */
export function eventsIn(text: string | null | undefined, encoding: Encoding): WatchEvent[] {
  const buffer = Buffer.from(text ?? "", encoding);
  const view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length);
  const number = (at: number) => view.getInt32(at) * HIGH + view.getUint32(at + 4);
  const events: WatchEvent[] = [];
  for (let at = 0; at < buffer.length;) {
    const valueAt = at + ENTRY_HEAD_BYTES + view.getInt32(at);
    const length = view.getInt32(at + 4);
    const key = buffer.toString(undefined, at + ENTRY_HEAD_BYTES, valueAt);
    const modRevision = number(at + 16);
    if (length < 0) events.push({ type: "delete", key, modRevision });
    else {
      const value = buffer.subarray(valueAt, valueAt + length);
      const lease = number(at + 32);
      const createRevision = number(at + 8);
      const own = { key, value, createRevision, modRevision, version: number(at + 24) };
      const entry = lease === 0 ? own : { ...own, lease: String(lease) };
      events.push({ type: "put", key, modRevision, entry });
    }
    at = valueAt + Math.max(0, length);
  }
  return events;
}

/** The entries in a column. */
export function entriesIn(text: string | null | undefined, encoding: Encoding = "hex"): Entry[] {
  const entries: Entry[] = [];
  for (const event of eventsIn(text, encoding)) if (event.type === "put") entries.push(event.entry);
  return entries;
}

/** The items of an array of numbers in its text format. */
export function membersIn(text: string | null | undefined): string[] {
  return text?.match(/\d+/g) ?? [];
}

/** Arrays in PostgreSQL's binary format, and entries as `packed` in `sql/common.ts` writes them. */
import type { KeyRange } from "../range.ts";
import type { Entry, WatchEvent } from "../store.ts";

const OID = { bytea: 17, bigint: 20, int: 23 };
const HEAD_BYTES = 20;
const ENTRY_HEAD_BYTES = 40;
const HIGH = 2 ** 32;

/** A `bytea[]` with subscripts from `first`. Text is written as UTF-8; `undefined` is NULL. */
export function byteArrays(items: readonly (string | Uint8Array | undefined)[], first = 1): Buffer {
  let bytes = 0;
  for (const item of items) bytes += item === undefined ? 0 : Buffer.byteLength(item);
  return array(OID.bytea, { items, first }, bytes, (item, buffer, at) => {
    if (typeof item === "string") return buffer.write(item, at);
    buffer.set(item, at);
    return item.byteLength;
  });
}

/** An `int[]`. */
export function ints(items: readonly number[], first = 1): Buffer {
  return array(OID.int, { items, first }, 4 * items.length, (item, buffer, at) => {
    buffer.writeInt32BE(item, at);
    return 4;
  });
}

/** A `bigint[]` of safe integers; `undefined` is NULL. */
export function bigints(items: readonly (number | undefined)[], first = 1): Buffer {
  return array(OID.bigint, { items, first }, 8 * items.length, (item, buffer, at) => {
    buffer.writeInt32BE(Math.floor(item / HIGH), at);
    buffer.writeUInt32BE(item >>> 0, at + 4);
    return 8;
  });
}

function array<Item>(
  oid: number,
  { items, first }: { readonly items: readonly (Item | undefined)[]; readonly first: number },
  bytesMax: number,
  write: (item: Item, buffer: Buffer, at: number) => number,
): Buffer {
  const buffer = Buffer.allocUnsafe(HEAD_BYTES + 4 * items.length + bytesMax);
  // Dimensions, whether there may be nulls, type, length, first index.
  for (const [index, field] of [1, 1, oid, items.length, first].entries()) {
    buffer.writeInt32BE(field, 4 * index);
  }
  let at = HEAD_BYTES;
  for (let index = 0; index < items.length; index += 1) {
    const item = items[index];
    const length = item === undefined ? -1 : write(item, buffer, at + 4);
    buffer.writeInt32BE(length, at);
    at += 4 + Math.max(0, length);
  }
  return buffer.subarray(0, at);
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
 * The expression for a column of hex in base64, which is a third shorter. `pg` cannot receive
 * binary columns. compat(data): the functions return hex, as their older versions do.
 */
export function asBase64(hex: string): string {
  return `encode(decode(${hex}, 'hex'), 'base64')`;
}

type Encoding = "hex" | "base64";

/** The changes in a column. */
export function eventsIn(text: string | null | undefined, encoding: Encoding): WatchEvent[] {
  const buffer = Buffer.from(text ?? "", encoding);
  const number = (at: number) => buffer.readInt32BE(at) * HIGH + buffer.readUInt32BE(at + 4);
  const events: WatchEvent[] = [];
  for (let at = 0; at < buffer.length; ) {
    const valueAt = at + ENTRY_HEAD_BYTES + buffer.readInt32BE(at);
    const length = buffer.readInt32BE(at + 4);
    const key = buffer.toString("utf8", at + ENTRY_HEAD_BYTES, valueAt);
    const modRevision = number(at + 16);
    if (length < 0) events.push({ type: "delete", key, modRevision });
    else {
      const value = buffer.subarray(valueAt, valueAt + length);
      const lease = number(at + 32);
      const own = {
        key,
        value,
        createRevision: number(at + 8),
        modRevision,
        version: number(at + 24),
      };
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

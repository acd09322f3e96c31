/**
 * The binary encoding in which the embedded store sends a commit to its writing thread. The
 * caller's thread uses {@link packParts}, and the writing thread {@link unpackParts}.
 *
 * A part's reads (`otherwise`) are the keys whose entries are returned if a guard fails.
 */
import type { Guard, Part, Write } from "../part.ts";
import type { KeyBytes } from "./tables.ts";

/**
 * Encodes parts for the writing thread with as few objects as possible. Cloning the nested objects
 * would cost both threads more than everything else in a commit, and the writing thread needs keys
 * and values as bytes anyway.
 *
 * - part: numbers of guards, writes and reads, followed by these
 * - guard: key, kind, and a revision if the kind has one
 * - write: key, 1 + length of the value (0 for a deletion), 1 + index of the lease (0 for none),
 *   value
 * - key: its length and text, or a back reference if the commit has named it before
 */
export interface PackedParts {
  /** Number of parts. */
  readonly count: number;
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Ids of leases, which may be any text. */
  readonly leases: readonly string[];
}

/** A key of a commit. It caches the entry found there, since most keys are named twice. */
export interface PackedKey extends KeyBytes {
  /** The entry's record before the commit: `undefined` if absent, `null` until it is read. */
  record: Buffer | undefined | null;
}

/** A decoded part. `Part.witness` is left out, because only the retry of a commit uses it. */
export interface UnpackedPart {
  readonly guards: readonly Guard<PackedKey>[];
  readonly writes: readonly Write<PackedKey>[];
  readonly otherwise: readonly PackedKey[];
}

const GUARD_KINDS = ["absent", "present", "unchanged", "created"] as const;

/**
 * A key starts with a 16-bit number. At the key's first appearance, that is `NEW_KEY` plus its
 * length, and the text follows. A smaller number is the index of a key that appeared earlier.
 */
const NEW_KEY = 0x8000;

/** Upper bound for a guard, read or write without its key and value. */
const OVERHEAD_BYTES = 32;

/** Parts are packed here first, because their size is not known. */
let scratch = Buffer.allocUnsafeSlow(65_536);

/** Packs parts; `bytes` has memory of its own, so it can be transferred to a thread. */
export function packParts(parts: readonly Part[]): PackedParts {
  const keyIndexes = new Map<string, number>();
  const leases: string[] = [];
  let at = 0;
  const packKey = (key: string, extra = 0) => {
    reserve(at + key.length + extra + OVERHEAD_BYTES);
    const index = keyIndexes.get(key);
    if (index !== undefined) {
      at = scratch.writeUInt16LE(index, at);
      return;
    }
    keyIndexes.set(key, keyIndexes.size);
    at = scratch.writeUInt16LE(NEW_KEY + key.length, at);
    at += scratch.write(key, at, "latin1");
  };
  for (const { guards, writes, otherwise = [] } of parts) {
    reserve(at + OVERHEAD_BYTES);
    at = scratch.writeUInt8(guards.length, at);
    at = scratch.writeUInt8(writes.length, at);
    at = scratch.writeUInt8(otherwise.length, at);
    for (const guard of guards) {
      packKey(guard.key);
      at = scratch.writeUInt8(GUARD_KINDS.indexOf(guard.is), at);
      if (guard.is === "unchanged") at = scratch.writeDoubleLE(guard.modRevision, at);
      if (guard.is === "created") at = scratch.writeDoubleLE(guard.createRevision, at);
    }
    for (const write of writes) {
      if (write.op === "delete") {
        packKey(write.key);
        at = scratch.writeUInt32LE(0, at);
        continue;
      }
      const { key, value, lease } = write;
      packKey(key, value.byteLength);
      at = scratch.writeUInt32LE(1 + value.byteLength, at);
      // `push` returns the new length, which is 1 + the index of this lease.
      at = scratch.writeUInt16LE(lease === undefined ? 0 : leases.push(lease), at);
      scratch.set(value, at);
      at += value.byteLength;
    }
    for (const key of otherwise) packKey(key);
  }
  return { count: parts.length, bytes: new Uint8Array(scratch.buffer.slice(0, at)), leases };
}

/** Grows the scratch buffer to at least this size, keeping its content. */
function reserve(bytes: number): void {
  if (bytes <= scratch.byteLength) return;
  const larger = Buffer.allocUnsafeSlow(2 * bytes);
  larger.set(scratch);
  scratch = larger;
}

/** Decodes parts. Their keys and values are views of `bytes`. */
export function unpackParts({ count, bytes: packed, leases }: PackedParts): UnpackedPart[] {
  const bytes = Buffer.from(packed.buffer, packed.byteOffset, packed.byteLength);
  const keys: PackedKey[] = [];
  let at = 0;
  const nextByte = () => bytes[at++] ?? 0;
  const unpackKey = (): PackedKey => {
    const length = bytes.readUInt16LE(at) - NEW_KEY;
    at += 2;
    if (length < 0) return keys[length + NEW_KEY] as PackedKey;
    const key = { bytes, start: at, end: at + length, record: null };
    at += length;
    keys.push(key);
    return key;
  };
  const guard = (): Guard<PackedKey> => {
    const key = unpackKey();
    const is = GUARD_KINDS[nextByte()] as Guard["is"];
    if (is === "absent" || is === "present") return { key, is };
    const revision = bytes.readDoubleLE(at);
    at += 8;
    if (is === "unchanged") return { key, is, modRevision: revision };
    return { key, is, createRevision: revision };
  };
  const write = (): Write<PackedKey> => {
    const key = unpackKey();
    const length = bytes.readUInt32LE(at) - 1;
    at += 4;
    if (length < 0) return { op: "delete", key };
    const leased = bytes.readUInt16LE(at);
    const lease = leased === 0 ? undefined : leases[leased - 1];
    const start = at + 2;
    at = start + length;
    const value = bytes.subarray(start, at);
    return lease === undefined ? { op: "put", key, value } : { op: "put", key, value, lease };
  };
  return times(count, () => {
    const [guards, writes, reads] = [nextByte(), nextByte(), nextByte()];
    return {
      guards: times(guards, guard),
      writes: times(writes, write),
      otherwise: times(reads, unpackKey),
    };
  });
}

function times<T>(count: number, make: () => T): T[] {
  const list: T[] = [];
  for (let index = 0; index < count; index += 1) list.push(make());
  return list;
}

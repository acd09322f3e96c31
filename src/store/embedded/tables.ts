/**
 * Opens the LMDB file of the embedded store and its tables (LMDB's named databases), and wraps all
 * reads and writes of them. "The binding" is the npm package `lmdb`.
 *
 * Two locks appear here. The `Gate` is shared by all processes, and keeps one from opening the file
 * while another writes to it. `insideExitGate` keeps this process from exiting while one of its
 * threads is in a native call.
 */
import { statSync } from "node:fs";
import type { Database, RootDatabase } from "lmdb";
import { KEY_BYTES_MAX } from "../limits.ts";
import { insideExitGate } from "./exit-gate.ts";
import { type Gate, openGate, withFile } from "./gate.ts";
import { lmdb } from "./lmdb.ts";

/** A key as bytes, for code that does not need its text. */
export interface KeyBytes {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** The table of entries with keys as bytes, which the binding supports but its types do not. */
export interface EntriesByBytes {
  /** The result shares memory with the next read, and its buffer is longer than its `length`. */
  getBinaryFast(key: KeyBytes): Buffer | undefined;
  putSync(key: KeyBytes, record: Buffer): boolean;
  removeSync(key: KeyBytes): boolean;
}

/** The LMDB file of a directory, without its tables. */
export interface DataFile {
  readonly directory: string;
  readonly gate: Gate;
  readonly root: RootDatabase<Buffer, string>;
  /** The inode at opening. A different inode at the path later means that the file was replaced. */
  readonly inode: number;
}

/**
 * The LMDB file with its tables, and the only two ways to access them: {@link snapshot} and {@link
 * transaction}. Facts about LMDB and its binding that this code relies on:
 *
 * - **Durability.** `overlappingSync` is off, `noSync` and `separateFlushed` are never set: a
 *   commit writes the changed pages, calls `fdatasync`, then writes the head page that makes them
 *   current through a descriptor opened with `O_DSYNC`. `transactionSync` returns after that. A
 *   process that dies at any moment leaves the state before or after, and its robust lock goes to
 *   the next writer.
 * - **Snapshots.** The binding keeps a read transaction until the next turn of the event loop. If
 *   that is delayed, because user code blocks, that would hide newer commits and keep the file from
 *   reusing pages. So the transaction is dropped before and after each read.
 * - **Callbacks of transactions return nothing.** `put` returns a thenable, and a transaction whose
 *   callback returns one stays open and keeps the lock of all processes.
 * - **A thread that is stopped within a call hangs or aborts the process**: see `exit-gate.ts`.
 * - **Opening a file during a transaction undoes the transaction**: see `gate.ts`.
 * - **Cursors do not survive writes.** Within a transaction a range is read to its end, then
 *   changed.
 * - **Threads of one process share the memory map**, so it is large from the start: growing it
 *   would remap the file while other threads read it. The size is address space, not disk or
 *   memory.
 */
export interface Tables extends DataFile {
  /** Key to entry: the current state. */
  readonly entries: Database<Buffer, string>;
  /** The same table with keys as bytes. */
  readonly entriesByBytes: EntriesByBytes;
  /** The history: the changes of each revision, keyed by the revision and a record number. */
  readonly log: Database<Buffer, Buffer>;
  /** Lease id to lease. */
  readonly leases: Database<Buffer, string>;
  /** Lease id, "/", key: the keys attached to a lease. Values are empty. */
  readonly attached: Database<Buffer, string>;
  /** Single values, by the names in {@link META}. */
  readonly meta: Database<Buffer, string>;
}

/** The text of a key. */
export function textOf({ bytes, start, end }: KeyBytes): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString("latin1");
}

/** A key as bytes. */
export function bytesOf(key: string): KeyBytes {
  const bytes = Buffer.from(key, "latin1");
  return { bytes, start: 0, end: bytes.byteLength };
}

/** The names of the records in {@link Tables.meta}. */
export const META = {
  format: "format",
  revision: "revision",
  compacted: "compacted",
  size: "size",
} as const;

/** The data file in the store's directory. LMDB keeps its lock file beside it. */
export const DATA_FILE = "etask.mdb";

/** LMDB's lock and table of readers. */
export const LOCK_FILE = "etask.mdb-lock";

/** The address space that is reserved for the file: 16 GiB. */
const MAP_BYTES = 2 ** 34;

/** Most concurrent readers, counting threads of all processes; LMDB refuses more. */
const READERS_MAX = 1_024;

/**
 * Log records from this size on are compressed (LZ4): the changes of a large commit resemble each
 * other, and shrink to a fifth. The binding recognizes a compressed value by its first byte, and no
 * uncompressed record of ours starts with such a byte.
 */
const LOG_COMPRESSED_BYTES_MIN = 1_024;

/**
 * The binding's key encoder. It accepts a key as a string or as {@link KeyBytes}. The bound of a
 * range may be longer than any key, and is then cut off, which cannot change the result.
 */
const textKeys = {
  writeKey: (key: string | KeyBytes, target: Buffer, start: number) => {
    if (typeof key === "string") {
      return start + target.write(key, start, KEY_BYTES_MAX + 64, "utf8");
    }
    let end = start;
    for (let at = key.start; at < key.end; at += 1) target[end++] = key.bytes[at] ?? 0;
    return end;
  },
  readKey: (source: Buffer, start: number, end: number) => source.toString("utf8", start, end),
};

/** Opens the LMDB file of a directory without creating tables. */
export function openDataFile(directory: string): DataFile {
  const file = {
    path: `${directory}/${DATA_FILE}`,
    mapSize: MAP_BYTES,
    maxReaders: READERS_MAX,
    permissionsMode: 0o600,
  };
  const binding = { noSubdir: true, overlappingSync: false } as const;
  const gate = openGate(directory);
  try {
    const options = { ...file, ...binding, encoding: "binary", keyEncoder: textKeys } as const;
    const root = gate.enter(() => withFile(file, () => lmdb.open<Buffer, string>(options)));
    return { directory, gate, root, inode: statSync(file.path).ino };
  } catch (error) {
    gate.close();
    throw error;
  }
}

/** Closes the file for this thread. */
export async function closeDataFile({ root, gate }: DataFile): Promise<void> {
  await insideExitGate(() => root.close());
  gate.close();
}

/** Opens the tables of a file, creating missing ones. */
export function openTables(file: DataFile): Tables {
  const { gate, root } = file;
  const text = { encoding: "binary", keyEncoder: textKeys } as const;
  return gate.enter(() => {
    // Created first, because it shows that the file is ours, and another process may look any time.
    const meta = root.openDB<Buffer, string>("meta", text);
    const entries = root.openDB<Buffer, string>("entries", text);
    return {
      ...file,
      meta,
      entries,
      entriesByBytes: entries as unknown as EntriesByBytes,
      log: root.openDB<Buffer, Buffer>("log", {
        encoding: "binary",
        keyEncoding: "binary",
        compression: { threshold: LOG_COMPRESSED_BYTES_MIN },
      }),
      leases: root.openDB<Buffer, string>("leases", text),
      attached: root.openDB<Buffer, string>("attached", text),
    };
  });
}

/** Runs `read` on one consistent state of the store: the newest when called. */
export function snapshot<T>({ root }: DataFile, read: () => T): T {
  return insideExitGate(() => {
    root.resetReadTxn();
    try {
      return read();
    } finally {
      root.resetReadTxn();
    }
  });
}

/** Where a transaction failed. In `"begin"` and `"body"`, certainly nothing was written. */
export type TransactionPhase = "begin" | "body" | "commit";

/** A transaction failed; `phase` says in which step. */
export class TransactionError extends Error {
  readonly phase: TransactionPhase;

  constructor(phase: TransactionPhase, cause: unknown) {
    super(cause instanceof Error ? cause.message : String(cause), { cause });
    this.phase = phase;
  }
}

/**
 * Runs `write` with the write lock of all processes and returns when its changes are on disk.
 *
 * @throws TransactionError when nothing was written; if `phase` is `"commit"`, something may have
 *   been.
 */
export function transaction<T extends object>({ gate, root }: Tables, write: () => T): T {
  let phase: TransactionPhase = "begin";
  let result: T | undefined;
  try {
    gate.enter(() =>
      root.transactionSync(() => {
        // The binding ignores a failure to begin and would go on without a transaction.
        if (root.getWriteTxnId() === 0) throw new Error("LMDB could not begin a transaction");
        phase = "body";
        result = write();
        phase = "commit";
      }),
    );
  } catch (error) {
    throw new TransactionError(phase, error);
  }
  return result as T;
}

/** Whether LMDB refuses all further writes of this process because one failed half-way. */
export function isBroken(tables: Tables): boolean {
  try {
    transaction(tables, () => ({}));
    return false;
  } catch {
    return true;
  }
}

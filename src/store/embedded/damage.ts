/**
 * Checks the data file before LMDB opens it. LMDB maps the file and trusts its content, so a
 * foreign or truncated file would crash the process without a message.
 *
 * It checks only what must hold for every sound file: both head (meta) pages have LMDB's magic
 * number, and the root pages of all trees, as the newer head page lists them, lie within the file.
 * Files of another LMDB format are left to LMDB.
 *
 * Once the tables can be read, the size of the file is compared with the largest size on record,
 * because it never shrinks. (LMDB's own last page is no measure: free pages at the end may never
 * have been written.)
 *
 * Another process may be writing meanwhile, so a page may be replaced before it is read. The file
 * counts as damaged only if it looks so several times.
 */
import { closeSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { endianness } from "node:os";
import { join } from "node:path";
import { StoreRefusedError } from "../store-errors.ts";
import { HEAD, MAGIC, NODE, NODE_FLAG, newestHead, PAGE, PAGE_FLAG, TREE } from "./file-layout.ts";
import { decodeNumber, encodeNumber } from "./records.ts";
import { DATA_FILE, type DataFile, META, type Tables } from "./tables.ts";

/** How many times in a row the file must look damaged before it is refused. */
const READS_MAX = 5;
/** The version of LMDB's file format that these checks understand. */
const DATA_VERSION = 2;
/** The page number that LMDB stores as the root of an empty tree. */
const NO_PAGE = 2n ** 64n - 1n;

/**
 * Checks the data file before LMDB opens it.
 *
 * @throws StoreRefusedError (`STORE_REFUSED`) unless the file is missing, empty or sound.
 */
export function requireSound(path: string): void {
  // Fields are in the machine's byte order; big-endian machines are left to LMDB.
  if (endianness() !== "LE") return;
  let file: number;
  try {
    file = openSync(path, "r");
  } catch (error) {
    if ((error as { code?: unknown }).code === "ENOENT") return;
    throw new StoreRefusedError(`${path} cannot be read.`, { cause: error });
  }
  try {
    for (let reads = 1; ; reads++) {
      const problem = problemOf(file);
      if (problem === undefined) return;
      if (reads === READS_MAX) throw damaged(path, problem);
    }
  } finally {
    closeSync(file);
  }
}

/** Records the size of the file if it has grown. Call it within a transaction. */
export function noteSize({ meta }: Tables, size: number): void {
  if (size > decodeNumber(meta.get(META.size))) meta.putSync(META.size, encodeNumber(size));
}

/**
 * Checks that the open file is still the one at its path, and returns its size. When its folder is
 * deleted (a clean checkout, a new volume), the system keeps the open file for its users, but
 * nobody else ever sees what is written there.
 *
 * @throws StoreRefusedError (`STORE_REFUSED`) when it was deleted or replaced.
 */
export function requireInPlace({ directory, inode }: DataFile): number {
  const path = join(directory, DATA_FILE);
  const found = statSync(path, { throwIfNoEntry: false });
  if (found?.ino === inode) return found.size;
  throw new StoreRefusedError(
    `${path} was ${found ? "replaced" : "deleted"} after this process opened it. Nothing was ` +
      "written; restart the process.",
  );
}

/**
 * Checks that the file is at least as large as `noteSize` last recorded. Call it within a snapshot.
 *
 * @throws StoreRefusedError (`STORE_REFUSED`) when the file is shorter than it was.
 */
export function requireWhole({ directory, meta }: Tables): void {
  const path = join(directory, DATA_FILE);
  // The recorded size comes first, because the file may grow between the two reads.
  const recordedSize = decodeNumber(meta.get(META.size));
  if (statSync(path).size < recordedSize) throw damaged(path, "the file is truncated");
}

function damaged(path: string, problem: string): StoreRefusedError {
  return new StoreRefusedError(
    `${path} is damaged or not an etask store: ${problem}. Restore it from a backup, or move it ` +
      "away to start with an empty store.",
  );
}

function problemOf(file: number): string | undefined {
  try {
    return findProblem(file);
  } catch (error) {
    if (error instanceof RangeError) return "its tables cannot be read";
    throw error;
  }
}

/**
 * Describes what is wrong with the open file; `undefined` if nothing is. An LMDB file begins with
 * two *head* (meta) pages. The newer one points to the root pages of the tree of free pages and of
 * the main tree, which in turn lists the roots of the tables.
 */
function findProblem(file: number): string | undefined {
  if (fstatSync(file).size === 0) return undefined;
  const first = readAt(file, 0, HEAD.end);
  if (first === undefined || !isHead(first)) return "its first page is not an LMDB header";
  if (first.readUInt16LE(HEAD.version) !== DATA_VERSION) return undefined;
  const pageSize = first.readUInt32LE(HEAD.pageSize);
  if (pageSize < 256 || pageSize > 65_536) return "its page size is invalid";
  const second = readAt(file, pageSize, HEAD.end);
  if (second === undefined || !isHead(second)) return "its second page is not an LMDB header";
  const newest = newestHead(first, second);
  const main = newest.readBigUInt64LE(HEAD.main + TREE.root);
  const free = newest.readBigUInt64LE(HEAD.free + TREE.root);
  const roots = [free, main, ...treeRoots(file, main, pageSize)];
  // Read after the pages, because another process may have made the file grow meanwhile.
  const size = BigInt(fstatSync(file).size);
  const isTruncated = roots.some(
    (root) => root !== NO_PAGE && (root + 1n) * BigInt(pageSize) > size,
  );
  return isTruncated ? "the file is truncated" : undefined;
}

function isHead(page: Buffer): boolean {
  const flags = page.readUInt16LE(PAGE.flags);
  return (flags & PAGE_FLAG.head) !== 0 && page.readUInt32LE(HEAD.magic) === MAGIC;
}

/** The roots of the tables, as listed on the main tree's only page. */
function treeRoots(file: number, main: bigint, pageSize: number): bigint[] {
  const page = main === NO_PAGE ? undefined : readAt(file, Number(main) * pageSize, pageSize);
  if (page === undefined || (page.readUInt16LE(PAGE.flags) & PAGE_FLAG.leaf) === 0) return [];
  const roots: bigint[] = [];
  // The page starts with an array of 2-byte offsets of its nodes, whose size is in `lower`.
  const count = page.readUInt16LE(PAGE.lower) / 2;
  for (let index = 0; index < count; index++) {
    const at = PAGE.body + page.readUInt16LE(PAGE.body + 2 * index);
    const isTree = (page.readUInt16LE(at + NODE.flags) & NODE_FLAG.tree) !== 0;
    const dataAt = at + NODE.key + page.readUInt16LE(at + NODE.keyLength);
    if (isTree) roots.push(page.readBigUInt64LE(dataAt + TREE.root));
  }
  return roots;
}

function readAt(file: number, at: number, length: number): Buffer | undefined {
  const bytes = Buffer.alloc(length);
  return readSync(file, bytes, 0, length, at) === length ? bytes : undefined;
}

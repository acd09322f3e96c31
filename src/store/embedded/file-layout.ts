/**
 * The embedded store keeps its data in one LMDB file. These byte offsets are for code that inspects
 * the raw file without going through LMDB. They are defined by `mdb.c` of `lmdb` 3.5.12 on 64-bit
 * machines. Numbers in the file are in the machine's byte order.
 *
 * The file is a sequence of pages. The first two are *head pages* (LMDB's "meta pages"), which
 * point to the roots of the B-trees. Branch and leaf pages contain *nodes*, each with one key.
 */

/** Offsets within a page. The node list follows the head; node offsets count from `body`. */
export const PAGE = { number: 0, transaction: 8, flags: 18, lower: 20, body: 24 };
/** The kind of a page, in its `flags`. */
export const PAGE_FLAG = { branch: 0x01, leaf: 0x02, head: 0x08 };

/** Offsets within each of the two head pages; `free` and `main` are {@link TREE}s. */
export const HEAD = {
  magic: 24,
  version: 28,
  pageSize: 48,
  free: 48,
  main: 96,
  lastPage: 144,
  transaction: 152,
  end: 160,
};
/** The more recent of the two head pages, which LMDB writes alternately. */
export function newestHead(first: Buffer, second: Buffer): Buffer {
  const transactionOf = (head: Buffer) => head.readBigUInt64LE(HEAD.transaction);
  return transactionOf(second) > transactionOf(first) ? second : first;
}

/** The magic number of a head page. */
export const MAGIC = 0xbeefc0de;

/** Offsets within the record that describes a tree. */
export const TREE = { entries: 32, root: 40, end: 48 };

/** Offsets within a node; its data follow the key. */
export const NODE = { dataLength: 0, flags: 4, keyLength: 6, key: 8 };
/** Where the data of a node are, in its `flags`: on other pages, or a {@link TREE}. */
export const NODE_FLAG = { overflows: 0x01, tree: 0x02 };

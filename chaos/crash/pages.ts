/**
 * Checks that each page of an LMDB file has exactly one use: head, one tree, or the free list.
 *
 * A page that is both in a tree and free will be overwritten at some point, which no read of the
 * store shows before that. For little-endian machines. No process may write to the file meanwhile.
 */
import { readFileSync } from "node:fs";
import {
  HEAD,
  NODE,
  NODE_FLAG,
  newestHead,
  PAGE,
  PAGE_FLAG,
  TREE,
} from "../../src/store/embedded/file-layout.ts";

const HEADS = 2;
/** Offsets in the data of a node whose real data are on overflow pages. */
const OVERFLOW = { page: 0, count: 16 };
const DEPTH_MAX = 32;
const WRONG_MAX = 20;

/** The problems of a file's pages; empty if there are none. */
export function wrongPages(path: string): readonly string[] {
  return new PageSurvey(readFileSync(path)).wrong;
}

interface Leaf {
  readonly key: Buffer;
  readonly data: Buffer;
  readonly isTree: boolean;
}

class PageSurvey {
  readonly wrong: string[] = [];
  readonly #file: Buffer;
  readonly #pageSize: number;
  readonly #lastPage: number;
  readonly #transaction: number;
  /** The use of each page. */
  readonly #uses: (string | undefined)[] = ["the head", "the head"];

  constructor(file: Buffer) {
    this.#file = file;
    this.#pageSize = file.readUInt32LE(HEAD.pageSize);
    const head = newestHead(file, file.subarray(this.#pageSize));
    this.#lastPage = numberAt(head, HEAD.lastPage);
    this.#transaction = numberAt(head, HEAD.transaction);
    const free = this.#readTree(head.subarray(HEAD.free), "the free list's tree");
    const tables = this.#readTree(head.subarray(HEAD.main), "the list of tables");
    for (const { key, data, isTree } of tables) {
      if (isTree) this.#readTree(data, `table ${key.toString("latin1").replaceAll("\0", "")}`);
    }
    for (const { data } of free) this.#readFreePages(data);
    this.#findLost();
  }

  #say(what: string): void {
    if (this.wrong.length < WRONG_MAX) this.wrong.push(what);
  }

  #use(first: number, count: number, use: string): void {
    for (let page = first; page < first + count; page += 1) {
      const other = this.#uses[page];
      if (page < HEADS || page > this.#lastPage) this.#say(`page ${page} of ${use} does not exist`);
      else if (other !== undefined) this.#say(`page ${page} is of ${other} and of ${use}`);
      this.#uses[page] = use;
    }
  }

  /** Reads a tree and returns its leaves. `tree` is the record that describes it. */
  #readTree(tree: Buffer, name: string): Leaf[] {
    const root = numberAt(tree, TREE.root);
    const leaves: Leaf[] = [];
    if (root >= 0) this.#readPage(root, name, leaves, 1);
    const entries = numberAt(tree, TREE.entries);
    if (leaves.length !== entries) {
      this.#say(`${name} has ${leaves.length} entries, and should have ${entries}`);
    }
    return leaves;
  }

  #readPage(number: number, name: string, leaves: Leaf[], depth: number): void {
    this.#use(number, 1, name);
    const page = this.#pages(number, 1);
    const flags = page.length === 0 ? 0 : page.readUInt16LE(PAGE.flags);
    const isSound =
      (flags & (PAGE_FLAG.branch | PAGE_FLAG.leaf)) !== 0 &&
      numberAt(page, PAGE.number) === number &&
      numberAt(page, PAGE.transaction) <= this.#transaction &&
      depth <= DEPTH_MAX;
    if (!isSound) {
      this.#say(`page ${number} of ${name} holds something else`);
      return;
    }
    const count = page.readUInt16LE(PAGE.lower) / 2;
    for (let index = 0; index < count; index += 1) {
      const node = page.subarray(PAGE.body + page.readUInt16LE(PAGE.body + 2 * index));
      if ((flags & PAGE_FLAG.leaf) !== 0) leaves.push(this.#readLeaf(node, name));
      else this.#readPage(node.readUIntLE(0, 6), name, leaves, depth + 1);
    }
  }

  #readLeaf(node: Buffer, name: string): Leaf {
    const flags = node.readUInt16LE(NODE.flags);
    const dataAt = NODE.key + node.readUInt16LE(NODE.keyLength);
    const key = node.subarray(NODE.key, dataAt);
    const length = node.readUInt32LE(NODE.dataLength);
    let data = node.subarray(dataAt, dataAt + length);
    if ((flags & NODE_FLAG.overflows) !== 0) {
      const first = numberAt(node, dataAt + OVERFLOW.page);
      const count = numberAt(node, dataAt + OVERFLOW.count);
      this.#use(first, count, name);
      data = this.#pages(first, count).subarray(PAGE.body, PAGE.body + length);
    }
    return { key, data, isTree: (flags & NODE_FLAG.tree) !== 0 };
  }

  /**
   * A list of free pages: its length, then for each entry 0, a page, or the negative length of a
   * run followed by its first page.
   */
  #readFreePages(list: Buffer): void {
    const count = numberAt(list, 0);
    for (let target = 1; target <= count; target += 1) {
      const value = numberAt(list, 8 * target);
      if (value > 0) this.#use(value, 1, "the free list");
      if (value >= 0) continue;
      target += 1;
      const first = numberAt(list, 8 * target);
      if (first !== 0) this.#use(first, -value, "the free list");
    }
  }

  #findLost(): void {
    for (let page = HEADS; page <= this.#lastPage; page += 1) {
      if (this.#uses[page] === undefined) this.#say(`page ${page} is neither used nor free`);
    }
  }

  #pages(first: number, count: number): Buffer {
    return this.#file.subarray(first * this.#pageSize, (first + count) * this.#pageSize);
  }
}

function numberAt(bytes: Buffer, at: number): number {
  return Number(bytes.readBigInt64LE(at));
}

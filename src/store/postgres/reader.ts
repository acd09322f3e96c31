import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import type { Clock } from "../../base/time/clock.ts";
import { STALE_ANSWERS_MAX } from "../fresh-reads.ts";
import { PAGE_BYTES } from "../limits.ts";
import { afterKey, type KeyRange, prefixRange, sizeOf } from "../range.ts";
import type { Entry, RangePage, Revision } from "../store.ts";
import { staleRead } from "../store-errors.ts";
import type { Row } from "./connection.ts";
import type { Database } from "./database.ts";
import { needsSmallerRead } from "./failure.ts";
import { showsUseSql } from "./sql/waiting-requests.ts";
import { asBase64, boundsOf, byteArrays, entriesIn, ints } from "./wire.ts";

/** Most pages in one statement. */
const TOGETHER_MAX = 64;
/** After a page was too large for the server, each read asks for this many times fewer entries. */
const LIMIT_DIVISOR = 8;
/** How often a read takes deposits in, if they keep coming: first all, then those of its range. */
const INTAKES_MAX = { all: 40, own: 500 };
const OF_TASK = /^(task|log)\//;

/** A page to read. */
export interface Wanted {
  readonly range: KeyRange;
  readonly limit: number;
  readonly revision: Revision | undefined;
  readonly count: boolean;
  readonly bytesMax?: number | undefined;
  readonly keysOnly?: boolean | undefined;
}

interface Waiting {
  readonly wanted: Wanted;
  readonly answer: Deferred<Row>;
}

/**
 * Reads pages. A statement costs more than a key, so the reads of one turn of the event loop share
 * one. Counts and reads of the past may take long, and go alone.
 *
 * The server builds a whole answer before it sends a byte. So the pages of a statement share
 * {@link PAGE_BYTES}, and it withholds those that exceed their share. These are read again in two
 * halves, one after the other. So are all pages of a statement that was too large for the server.
 */
export class PageSource {
  readonly #database: Database;
  readonly #clock: Clock;
  #waiting: Waiting[] = [];
  #intake: Promise<void> | undefined;

  constructor(database: Database, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
  }

  async read(wanted: Wanted): Promise<RangePage> {
    for (let most = wanted.limit; ; most = Math.ceil(most / LIMIT_DIVISOR)) {
      try {
        return await this.#readInSteps(wanted, most);
      } catch (error) {
        if (most === 1 || !needsSmallerRead(error)) throw error;
      }
    }
  }

  /** Reads a page, `most` entries at a time. The server also stops at 8 MiB, even within a task. */
  async #readInSteps(wanted: Wanted, most: number): Promise<RangePage> {
    const page = await this.#readOnce({ ...wanted, limit: most });
    if (!page.more || page.entries.length === 0) return page;
    const entries = [...page.entries];
    let bytes = sizeOf(entries);
    let more = true;
    const further = { revision: page.revision, count: false, keysOnly: wanted.keysOnly };
    while (more && entries.length < wanted.limit && bytes < PAGE_BYTES) {
      const range = { ...wanted.range, start: afterKey((entries.at(-1) as Entry).key) };
      const limit = Math.min(most, wanted.limit - entries.length);
      const rest = await this.#readOnce({ ...further, range, limit });
      more = rest.more;
      for (const entry of rest.entries) {
        if (bytes < PAGE_BYTES) entries.push(entry);
        else more = true;
        bytes += entry.value.byteLength;
      }
    }
    return { ...page, entries, more };
  }

  /**
   * Deposits for the range are taken in first, so the page shows them. An answer that is older than
   * what this process has seen is read again: a pooler may still have led to the former server.
   */
  async #readOnce(wanted: Wanted, answers = 1): Promise<RangePage> {
    const minRevision = wanted.revision === undefined ? this.#database.seen : 0;
    let row = await this.#ask(wanted);
    if (isDeposited(row)) {
      // Shared, because all handles of a transaction ask at once.
      this.#intake ??= this.#takeIn(prefixRange(""), INTAKES_MAX.all).finally(() => {
        this.#intake = undefined;
      });
      row = await this.#intake.then(() => this.#ask(wanted));
    }
    if (isDeposited(row)) {
      await this.#takeIn(wanted.range, INTAKES_MAX.own);
      row = await this.#ask(wanted);
    }
    const [asOf, , more, count, entries] = row;
    const revision = Number(asOf);
    const proof = this.#database.admit(revision, minRevision);
    if (proof) await proof;
    if (revision < minRevision) {
      if (answers === STALE_ANSWERS_MAX) throw staleRead(revision, minRevision);
      return this.#readOnce(wanted, answers + 1);
    }
    const page = { entries: entriesIn(entries, "base64"), revision, more: more === "t" };
    return wanted.count ? { ...page, count: Number(count) } : page;
  }

  async #takeIn(range: KeyRange, rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round += 1) {
      if (!(await this.#database.tend(range)).more) return;
    }
  }

  #ask(wanted: Wanted): Promise<Row> {
    const waiting = { wanted, answer: createDeferred<Row>() };
    if (wanted.count || wanted.revision !== undefined) void this.#send([waiting]);
    else if (this.#waiting.push(waiting) === 1) this.#clock.nextTurn(this.#flush);
    else if (this.#waiting.length === TOGETHER_MAX) this.#flush();
    return waiting.answer.promise;
  }

  readonly #flush = (): void => {
    const waiting = this.#waiting;
    this.#waiting = [];
    if (waiting.length > 0) void this.#send(waiting);
  };

  /** Reads the pages, and settles each one's promise. */
  async #send(all: readonly Waiting[]): Promise<void> {
    // The statement takes the pages without values first.
    const groups: (readonly Waiting[])[] = [
      all.toSorted((a, b) => Number(!a.wanted.keysOnly) - Number(!b.wanted.keysOnly)),
    ];
    try {
      for (let group = groups.shift(); group; group = groups.shift()) {
        const left = await this.#answer(group);
        const half = Math.ceil(left.length / 2);
        groups.unshift(...[left.slice(0, half), left.slice(half)].filter(({ length }) => length));
      }
    } catch (error) {
      // Those that have their answer keep it.
      for (const { answer } of all) answer.reject(error);
    }
  }

  /** Answers with one statement, and returns the reads that did not fit into it. */
  async #answer(group: readonly Waiting[]): Promise<readonly Waiting[]> {
    const pages = group.map(({ wanted }) => wanted);
    const share = pages.length > 1 ? Math.floor(PAGE_BYTES / pages.length) : Infinity;
    const bytesMax = Math.min(share, ...pages.map((page) => page.bytesMax ?? Infinity));
    let rows: Row[];
    try {
      rows = await this.#query(pages, bytesMax);
    } catch (error) {
      if (!needsSmallerRead(error)) throw error;
      if (group.length > 1) return group;
      group[0]?.answer.reject(error);
      return [];
    }
    const left: Waiting[] = [];
    for (const [index, waiting] of group.entries()) {
      const row = rows[index] as Row;
      const isFinal = group.length === 1 || waiting.wanted.bytesMax === bytesMax;
      if (isFinal || !isWithheld(row)) waiting.answer.resolve(row);
      else left.push(waiting);
    }
    return left;
  }

  async #query(pages: readonly Wanted[], bytesMax: number): Promise<Row[]> {
    const ranges = pages.map(({ range }) => range);
    const limits = pages.map(({ limit }) => limit);
    const { revision, count, limit } = pages[0] as Wanted;
    const { s, hasRequests, hasHadRequests } = this.#database;
    // A reader of a task must know whether to look for requests, and learns it here for free.
    const asks = hasRequests && !hasHadRequests && ranges.some(({ start }) => OF_TASK.test(start));
    const used = asks ? `(select (${showsUseSql(s)}) is true)` : "false";
    const text = `select as_of, deposited, more, total, ${asBase64("page")}, ${used}
      from ${s}.pages($1, $2, $3, $4, $5, $6)`;
    const rows = await this.#database.read({
      text,
      prepared: text,
      values: [
        startsOfPages(pages),
        byteArrays(ranges.map(({ end }) => end)),
        ints(limits, Number.isFinite(bytesMax) ? bytesMax : 1),
        boundsOf(ranges),
        revision ?? null,
        count,
      ],
      columns: ["integer", "boolean", "boolean", "integer?", "text?", "boolean"],
      rowCount: pages.length,
      isSlow: count || revision !== undefined,
      canShrink: pages.length > 1 || limit > 1,
    });
    if (rows[0]?.[5] === "t") this.#database.hasHadRequests = true;
    return rows;
  }
}

/** The parameter `starts` of the SQL function `pages`. Those with `keysOnly` must come first. */
export function startsOfPages(pages: readonly Wanted[]): Buffer {
  const starts = pages.map(({ range }) => range.start);
  return byteArrays(starts, 1 - pages.filter(({ keysOnly }) => keysOnly).length);
}

function isDeposited([, deposited]: Row): boolean {
  return deposited === "t";
}

function isWithheld([, , more, , entries]: Row): boolean {
  return more === "t" && !entries;
}

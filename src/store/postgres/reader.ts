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
const BATCH_PAGES_MAX = 64;
/** After a page was too large for the server, each read asks for this many times fewer entries. */
const LIMIT_DIVISOR = 8;
/**
 * Most statements with which a read moves deposits into the store, if they keep coming: first the
 * deposits of `all` keys, then those of its `own` range.
 */
const INTAKES_MAX = { all: 40, own: 500 };
/** Matches the keys of a task's records and of its log. */
const TASK_KEY = /^(task|log)\//;

/** A page to read: a key range, with the `RangeOptions` of `../store.ts`. */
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
 * Runs the range reads of the PostgreSQL store, through the SQL function `pages`.
 *
 * A statement costs more than a key, so the reads of one turn of the event loop are batched into
 * one statement. Counts and reads at past revisions may take long, so each gets its own.
 *
 * The server builds a whole answer in memory before it sends a byte. So the pages of a batch share
 * {@link PAGE_BYTES}, and the server withholds any page that exceeds its share. The withheld pages
 * are split into two batches, which are read one after the other. The same happens to all pages of
 * a statement that fails because it was too large for the server.
 *
 * A *deposit* is a write that an application's transaction has left in the table `inbox`. If a
 * range has committed deposits, the read first *takes them in*: it moves them to their keys.
 */
export class PageSource {
  readonly #database: Database;
  readonly #clock: Clock;
  #waiting: Waiting[] = [];
  /** The statements under way that take all deposits in. */
  #intake: Promise<void> | undefined;

  constructor(database: Database, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
  }

  /** Reads a page. If that exceeds the server's resources, reads it in ever smaller steps. */
  async read(wanted: Wanted): Promise<RangePage> {
    for (let most = wanted.limit; ; most = Math.ceil(most / LIMIT_DIVISOR)) {
      try {
        return await this.#readInSteps(wanted, most);
      } catch (error) {
        if (most === 1 || !needsSmallerRead(error)) throw error;
      }
    }
  }

  /**
   * Fills a page with several reads at one revision, each of up to `most` entries. The server ends
   * each answer at 8 MiB, even amid the records of one task, but a page may end only at {@link
   * PAGE_BYTES}.
   */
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
   * Reads one answer, after taking in the range's deposits. If the answer is older than a revision
   * that this process has seen, it reads again, because a pooler may still have used the server
   * from before a failover. `answers` counts these tries.
   */
  async #readOnce(wanted: Wanted, answers = 1): Promise<RangePage> {
    const minRevision = wanted.revision === undefined ? this.#database.seen : 0;
    let row = await this.#enqueueRead(wanted);
    if (isDeposited(row)) {
      // Reads share this work, because the handles of all tasks of a transaction read at once.
      this.#intake ??= this.#takeIn(prefixRange(""), INTAKES_MAX.all).finally(() => {
        this.#intake = undefined;
      });
      row = await this.#intake.then(() => this.#enqueueRead(wanted));
    }
    if (isDeposited(row)) {
      await this.#takeIn(wanted.range, INTAKES_MAX.own);
      row = await this.#enqueueRead(wanted);
    }
    const [asOf, , more, count, entries] = row;
    const revision = Number(asOf);
    // If the answer may come from a new server, wait for the check that no writes were lost.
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

  /** Adds a read to the next batch, or sends it alone. Resolves to its row of the answer. */
  #enqueueRead(wanted: Wanted): Promise<Row> {
    const waiting = { wanted, answer: createDeferred<Row>() };
    if (wanted.count || wanted.revision !== undefined) void this.#send([waiting]);
    else if (this.#waiting.push(waiting) === 1) this.#clock.nextTurn(this.#flush);
    else if (this.#waiting.length === BATCH_PAGES_MAX) this.#flush();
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
      // This has no effect on the reads that are already resolved.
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
      // A withheld page is the result if a smaller batch would not raise its byte limit.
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
    // Whoever reads a task must know whether to look for requests: calls such as a cancel that a
    // transaction has left. So the statement also selects whether the store has ever had one.
    const asks = hasRequests && !hasHadRequests && ranges.some(({ start }) => TASK_KEY.test(start));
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

/**
 * Encodes the parameter `starts` of the SQL function `pages`. That function omits the values of
 * pages whose array subscript is below 1, so the pages with `keysOnly` must come first.
 */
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

import { CallerContext, onBehalfOf, type WaitingCaller } from "../../base/events/caller-context.ts";
import type { Clock } from "../../base/time/clock.ts";
import { STALE_ANSWERS_MAX } from "../fresh-reads.ts";
import { PAGE_BYTES } from "../limits.ts";
import { afterKey, type KeyRange, prefixRange, sizeOf } from "../range.ts";
import type { Entry, RangePage, Revision } from "../store.ts";
import { staleRead } from "../store-errors.ts";
import type { Database } from "./database.ts";
import type { Row } from "./execution.ts";
import { needsSmallerRead } from "./failure.ts";
import { hasHadRequestsSql } from "./sql/waiting-requests.ts";
import { hasPasswordFunction } from "./url.ts";
import { asBase64, boundsOf, byteArrays, entriesIn, ints } from "./wire.ts";

const BATCH_PAGES_MAX = 64;
/** After a page was too large for the server, each read asks for this many times fewer entries. */
const LIMIT_DIVISOR = 8;
/** Most statements with which a read empties the inbox: first for all keys, then for its range. */
const INTAKES_MAX = { allKeys: 40, range: 500 };
/** Matches the keys of a task's records and of its log. */
const TASK_KEY = /^(task|log)\//;

/** A page to read: a key range, with the `RangeOptions` of `../store.ts`. */
export interface PageQuery {
  readonly range: KeyRange;
  readonly limit: number;
  readonly revision: Revision | undefined;
  readonly count: boolean;
  readonly bytesMax?: number | undefined;
  readonly keysOnly?: boolean | undefined;
}

interface QueuedRead extends WaitingCaller {
  readonly query: PageQuery;
  readonly answer: PromiseWithResolvers<Row>;
}

/**
 * Runs the range reads of the PostgreSQL store, through the SQL function `pages`. A read passes
 * through these layers, each of which repeats the one below for a reason of its own:
 *
 * 1. `read` asks for fewer entries at a time if the server runs out of resources.
 * 2. `#fillPage` continues an answer that has ended early.
 * 3. `#readFresh` reads again if the range has *deposits*, committed writes of users' transactions
 *    that are still in the inbox, or if the answer is older than what this process has seen.
 * 4. `#sendBatch` sends the reads of one turn of the event loop as one statement for each revision,
 *    because a statement costs more than reading a key. The server builds its whole answer in
 *    memory, so the pages share {@link PAGE_BYTES}. Those that do not fit are sent again, in two
 *    halves.
 */
export class PageSource {
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #queue: QueuedRead[] = [];
  /**
   * The emptying of the inbox that is under way. Reads share it, because after a transaction the
   * handles of all its tasks read at once.
   */
  #intake: Promise<void> | undefined;

  constructor(database: Database, clock: Clock) {
    this.#database = database;
    this.#clock = clock;
  }

  async read(query: PageQuery): Promise<RangePage> {
    for (let stepLimit = query.limit; ; stepLimit = Math.ceil(stepLimit / LIMIT_DIVISOR)) {
      try {
        return await this.#fillPage(query, stepLimit);
      } catch (error) {
        if (stepLimit === 1 || !needsSmallerRead(error)) throw error;
      }
    }
  }

  /**
   * Fills a page with several reads at one revision. The server ends each answer at 8 MiB, even
   * amid the records of one task, but a page may end only at {@link PAGE_BYTES}.
   */
  async #fillPage(query: PageQuery, stepLimit: number): Promise<RangePage> {
    const page = await this.#readFresh({ ...query, limit: stepLimit });
    if (!page.more || page.entries.length === 0) return page;
    const entries = [...page.entries];
    let bytes = sizeOf(entries);
    let more = true;
    const further = { revision: page.revision, count: false, keysOnly: query.keysOnly };
    while (more && entries.length < query.limit && bytes < PAGE_BYTES) {
      const range = { ...query.range, start: afterKey((entries.at(-1) as Entry).key) };
      const limit = Math.min(stepLimit, query.limit - entries.length);
      const rest = await this.#readFresh({ ...further, range, limit });
      more = rest.more;
      for (const entry of rest.entries) {
        if (bytes < PAGE_BYTES) entries.push(entry);
        else more = true;
        bytes += entry.value.byteLength;
      }
    }
    return { ...page, entries, more };
  }

  async #readFresh(query: PageQuery, tries = 1): Promise<RangePage> {
    const minRevision = query.revision === undefined ? this.#database.highestRevision : 0;
    let row = await this.#enqueueRead(query);
    if (hasDeposits(row)) {
      this.#intake ??= this.#moveDeposits(prefixRange(""), INTAKES_MAX.allKeys).finally(() => {
        this.#intake = undefined;
      });
      row = await this.#intake.then(() => this.#enqueueRead(query));
    }
    if (hasDeposits(row)) {
      await this.#moveDeposits(query.range, INTAKES_MAX.range);
      row = await this.#enqueueRead(query);
    }
    const [asOf, , more, count, entries] = row;
    const revision = Number(asOf);
    const checkForLostWrites = this.#database.noteOrProve(revision, minRevision);
    if (checkForLostWrites) await checkForLostWrites;
    // A pooler may still have used the server from before a failover.
    if (revision < minRevision) {
      if (tries === STALE_ANSWERS_MAX) throw staleRead(revision, minRevision);
      return this.#readFresh(query, tries + 1);
    }
    const page = { entries: entriesIn(entries, "base64"), revision, more: more === "t" };
    return query.count ? { ...page, count: Number(count) } : page;
  }

  async #moveDeposits(range: KeyRange, rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round += 1) {
      if (!(await this.#database.maintain(range)).more) return;
    }
  }

  /** Resolves to the read's row of the answer. A count may take long, and is sent alone. */
  #enqueueRead(query: PageQuery): Promise<Row> {
    const context = hasPasswordFunction(this.#database.location) ? new CallerContext() : undefined;
    const read = { query, answer: Promise.withResolvers<Row>(), context };
    if (query.count) void this.#sendBatch([read]);
    else if (this.#queue.push(read) === 1) this.#clock.nextTurn(this.#flush);
    else if (this.#queue.length === BATCH_PAGES_MAX) this.#flush();
    return read.answer.promise;
  }

  readonly #flush = (): void => {
    const batches = Map.groupBy(this.#queue.splice(0), ({ query }) => query.revision);
    for (const batch of batches.values()) void this.#sendBatch(batch);
  };

  async #sendBatch(batch: readonly QueuedRead[]): Promise<void> {
    // The statement takes the pages without values first.
    const sorted = batch.toSorted((a, b) => Number(!a.query.keysOnly) - Number(!b.query.keysOnly));
    const groups: (readonly QueuedRead[])[] = [sorted];
    try {
      for (let group = groups.shift(); group; group = groups.shift()) {
        const unfit = await this.#answerWhatFits(group);
        const half = Math.ceil(unfit.length / 2);
        groups.unshift(...[unfit.slice(0, half), unfit.slice(half)].filter(({ length }) => length));
      }
    } catch (error) {
      // This has no effect on the reads that are already resolved.
      for (const { answer } of batch) answer.reject(error);
    }
  }

  /** Answers with one statement, and returns the reads that did not fit into it. */
  async #answerWhatFits(group: readonly QueuedRead[]): Promise<readonly QueuedRead[]> {
    const pages = group.map(({ query }) => query);
    const share = pages.length > 1 ? Math.floor(PAGE_BYTES / pages.length) : Infinity;
    const bytesMax = Math.min(share, ...pages.map((page) => page.bytesMax ?? Infinity));
    let rows: Row[];
    try {
      rows = await onBehalfOf(group, () => this.#selectPages(pages, bytesMax));
    } catch (error) {
      if (!needsSmallerRead(error)) throw error;
      if (group.length > 1) return group;
      group[0]?.answer.reject(error);
      return [];
    }
    const unfit: QueuedRead[] = [];
    for (const [index, read] of group.entries()) {
      const row = rows[index] as Row;
      // A withheld page is the result if a smaller batch would not raise its byte limit.
      const isFinal = group.length === 1 || read.query.bytesMax === bytesMax;
      if (isFinal || !isWithheld(row)) read.answer.resolve(row);
      else unfit.push(read);
    }
    return unfit;
  }

  /** The server withholds the entries of any page with more than `bytesMax`. */
  async #selectPages(pages: readonly PageQuery[], bytesMax: number): Promise<Row[]> {
    const ranges = pages.map(({ range }) => range);
    const limits = pages.map(({ limit }) => limit);
    const { revision, count, limit } = pages[0] as PageQuery;
    const { quotedSchema: s, installed, hasHadRequests } = this.#database;
    // Whoever reads a task must know whether to look for requests: calls such as a cancel that a
    // transaction has left. So the statement also selects whether the store has ever had one.
    const mayLearn = installed.hasRequestTable && !hasHadRequests;
    const asksForRequests = mayLearn && ranges.some(({ start }) => TASK_KEY.test(start));
    const requestsColumn = asksForRequests ? `(select (${hasHadRequestsSql(s)}) is true)` : "false";
    const text = `select as_of, deposited, more, total, ${asBase64("page")}, ${requestsColumn}
      from ${s}.pages($1, $2, $3, $4, $5, $6)`;
    const rows = await this.#database.read({
      text,
      prepared: text,
      values: [
        startsOfPages(pages),
        byteArrays(ranges.map(({ end }) => end)),
        // The array's first subscript carries the byte limit; 1 stands for none.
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
    const hadRequests = rows[0]?.at(-1);
    if (hadRequests === "t") this.#database.hasHadRequests = true;
    return rows;
  }
}

/**
 * Encodes the parameter `starts` of the SQL function `pages`. That function omits the values of
 * pages whose array subscript is below 1, so the pages with `keysOnly` must come first.
 */
export function startsOfPages(pages: readonly PageQuery[]): Buffer {
  const starts = pages.map(({ range }) => range.start);
  return byteArrays(starts, 1 - pages.filter(({ keysOnly }) => keysOnly).length);
}

function hasDeposits([, deposited]: Row): boolean {
  return deposited === "t";
}

function isWithheld([, , more, , entries]: Row): boolean {
  return more === "t" && !entries;
}

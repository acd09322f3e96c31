import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import type { Clock } from "../../base/time/clock.ts";
import { PAGE_BYTES } from "../limits.ts";
import { afterKey, type KeyRange, prefixRange, sizeOf } from "../range.ts";
import type { Entry, RangePage, Revision } from "../store.ts";
import type { Row } from "./connection.ts";
import type { Database } from "./database.ts";
import { showsUseSql } from "./sql/waiting-requests.ts";
import { boundsOf, byteArrays, entriesIn, ints } from "./wire.ts";

/** Most pages in one statement. */
const TOGETHER_MAX = 64;
/** Most intakes of one read, in case deposits keep coming: of all, and then of its own range. */
const INTAKES_MAX = { all: 40, own: 500 };
const OF_TASK = /^(task|log)\//;

/** A page to read. */
export interface Wanted {
  readonly range: KeyRange;
  readonly limit: number;
  readonly revision: Revision | undefined;
  readonly count: boolean;
}

interface Waiting {
  readonly wanted: Wanted;
  readonly answer: Deferred<Row>;
}

/**
 * Reads pages. A statement costs more than a key, so the reads of one turn of the event loop share
 * one. Counts and reads of the past may take long, and go alone.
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

  /** Reads a page. The server ends one at 8 MiB, which may be within a task, so it is continued. */
  async read(wanted: Wanted): Promise<RangePage> {
    let page = await this.#readOnce(wanted);
    while (page.more && page.entries.length < wanted.limit && sizeOf(page.entries) < PAGE_BYTES) {
      const { entries, revision } = page;
      const range = { ...wanted.range, start: afterKey((entries.at(-1) as Entry).key) };
      const limit = wanted.limit - entries.length;
      const rest = await this.#readOnce({ range, limit, revision, count: false });
      const all = [...entries];
      let bytes = sizeOf(all);
      for (const entry of rest.entries) {
        if (bytes < PAGE_BYTES) all.push(entry);
        bytes += entry.value.byteLength;
      }
      const more = rest.more || all.length < entries.length + rest.entries.length;
      page = { ...page, entries: all, more };
    }
    return page;
  }

  /** Deposits for the range are taken in first, so the page shows them. */
  async #readOnce(wanted: Wanted): Promise<RangePage> {
    const { seen } = this.#database;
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
    const proof = this.#database.admit(revision, wanted.revision === undefined ? seen : 0);
    if (proof) await proof;
    const page = { entries: entriesIn(entries), revision, more: more === "t" };
    return wanted.count ? { ...page, count: Number(count) } : page;
  }

  async #takeIn(range: KeyRange, rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round += 1) {
      if (!(await this.#database.tend(range)).more) return;
    }
  }

  #ask(wanted: Wanted): Promise<Row> {
    const waiting = { wanted, answer: createDeferred<Row>() };
    if (wanted.count || wanted.revision !== undefined) void this.#send([waiting], wanted);
    else if (this.#waiting.push(waiting) === 1) this.#clock.nextTurn(this.#flush);
    else if (this.#waiting.length === TOGETHER_MAX) this.#flush();
    return waiting.answer.promise;
  }

  readonly #flush = (): void => {
    const waiting = this.#waiting;
    this.#waiting = [];
    if (waiting.length > 0) void this.#send(waiting);
  };

  async #send(waiting: readonly Waiting[], alone?: Wanted): Promise<void> {
    const ranges = waiting.map(({ wanted }) => wanted.range);
    const { s, hasRequests, hasHadRequests } = this.#database;
    // A reader of a task must know whether to look for requests, and learns it here for free.
    const asks = hasRequests && !hasHadRequests && ranges.some(({ start }) => OF_TASK.test(start));
    const used = asks ? `(select (${showsUseSql(s)}) is true)` : "false";
    const text = `select *, ${used} from ${s}.pages($1, $2, $3, $4, $5, $6)`;
    try {
      const rows = await this.#database.read({
        text,
        prepared: text,
        values: [
          byteArrays(ranges.map(({ start }) => start)),
          byteArrays(ranges.map(({ end }) => end)),
          ints(waiting.map(({ wanted }) => wanted.limit)),
          boundsOf(ranges),
          alone?.revision ?? null,
          alone?.count ?? false,
        ],
        columns: ["integer", "boolean", "boolean", "integer?", "hex?", "boolean"],
        rowCount: waiting.length,
        isSlow: alone !== undefined,
      });
      if (rows[0]?.[5] === "t") this.#database.hasHadRequests = true;
      for (const [index, { answer }] of waiting.entries()) answer.resolve(rows[index] as Row);
    } catch (error) {
      for (const { answer } of waiting) answer.reject(error);
    }
  }
}

function isDeposited([, deposited]: Row): boolean {
  return deposited === "t";
}

/**
 * Finds waiting *requests*: calls such as a signal or cancel that an application's transaction has
 * left, and that no process has carried out yet (`../inbox.ts`).
 *
 * Requests are selected by their *subjects*. A subject is the id of the request's task, or the
 * task's name with its key for `unique`, `throttle` or `debounce`. A search can also ask for the
 * requests that precede a given one in the same transaction.
 *
 * The database has no index for this, so a search scans all waiting requests. To save scans, a
 * search is skipped if `RequestedSubjects` knows that no request has its subjects, and concurrent
 * searches share one scan, whose rows are then divided among them.
 */
import { shared } from "../../base/async/shared.ts";
import type { FoundRequests, RequestFilter, WaitingRequest } from "../inbox.ts";
import type { Database } from "./database.ts";
import { RequestedSubjects } from "./requested-subjects.ts";
import { subjectsIn } from "./sql/request-subjects.ts";
import { behindLargeSql, FOUND_MAX, searchSql } from "./sql/waiting-requests.ts";
import { byteArrays } from "./wire.ts";

/**
 * A request as the SQL returns it. The members after `hex` are only in the answer to `searchSql`.
 */
interface Found {
  /** Its sequence number. */
  readonly number: string;
  /** The id of its transaction. */
  readonly xid: string;
  /** Its key in the store; null while it is still a row of the table `requests`. */
  readonly key: string | null;
  readonly revision: number;
  /** Its value; null if the answer had already reached its size limit. */
  readonly hex: string | null;
  readonly subjects: readonly string[];
  /** The scan has selected the requests of this transaction whose numbers are below this one. */
  readonly reach: string | null;
  /** The highest number of all waiting requests. */
  readonly newest: string;
}

/** What one caller looks for. */
interface Search {
  readonly subjects: ReadonlySet<string>;
  /** Whether any subject is a name with a key, which the server must parse requests for. */
  readonly hasKeys: boolean;
  /** Maps a transaction to a request's number; the search wants the requests before that one. */
  readonly before: ReadonlyMap<string, string>;
}

/** The searches of one store. */
export class RequestSearch {
  readonly #database: Database;
  readonly #requested: RequestedSubjects;
  readonly #searches: Search[] = [];

  constructor(database: Database) {
    this.#database = database;
    this.#requested = new RequestedSubjects(database);
  }

  /** The first waiting requests that match the filter, in order. */
  async search(filter: RequestFilter): Promise<FoundRequests> {
    if (!this.#database.hasRequests) return [];
    const { texts, before = [] } = filter;
    const subjects = subjectsIn(filter);
    if (before.length === 0 && !(await this.#requested.mayHave(subjects))) return [];
    const search: Search = {
      subjects: new Set(subjects),
      hasKeys: texts.length > 0,
      before: new Map(before.map(({ transaction, number }) => [transaction, number])),
    };
    this.#searches.push(search);
    return (await this.#scanTogether()).get(search) as FoundRequests;
  }

  /** The first requests of the transactions behind a large one, except for those `skipped`. */
  async behindLarge(skipped: readonly string[]): Promise<WaitingRequest[]> {
    if (!this.#database.hasRequests) return [];
    const found = await this.#find(behindLargeSql(this.#database.s), [byteArrays(skipped)]);
    return found.filter(({ hex }) => hex !== null).map(requestIn);
  }

  /** Frees the cached subjects. Call this when no request waits. */
  forget(): void {
    this.#requested.forget();
  }

  /** One scan for all searches that were queued when it began. */
  readonly #scanTogether = shared(async () => new Map(await this.#scan(this.#searches.splice(0))));

  async #scan(searches: readonly Search[]): Promise<[Search, FoundRequests][]> {
    const found = await this.#find(searchSql(this.#database.s), parametersOf(searches));
    const rows = found.slice(0, FOUND_MAX).filter(({ hex }) => hex !== null);
    const isCut = rows.length < found.length;
    if (isCut && searches.length > 1) {
      // Too many rows matched, so one search may have crowded out the others. Scan in two halves.
      const half = searches.length >> 1;
      const first = await this.#scan(searches.slice(0, half));
      return [...first, ...(await this.#scan(searches.slice(half)))];
    }
    const requests = rows.map(requestIn);
    return searches.map((search) => {
      const own = requests.filter((_, index) => selects(search, rows[index] as Found));
      return [search, Object.assign(own, { isCut, newest: rows[0]?.newest })];
    });
  }

  /**
   * Runs a query for requests. It may see revisions that are not durable yet (`isAhead`). Ordinary
   * reads do not show those, so `tend` makes them durable before the result is returned.
   */
  async #find(text: string, values: (string | boolean | Buffer)[]): Promise<Found[]> {
    const { statements } = this.#database;
    const [json, isAhead] = await statements.row({ text, values, columns: ["text?", "boolean"] });
    if (isAhead === "t") await this.#database.tend();
    return JSON.parse(json ?? "[]");
  }
}

/** The parameters of `searchSql`. */
function parametersOf(searches: readonly Search[]): (string | boolean)[] {
  const subjects = searches.flatMap((search) => [...search.subjects].map((each) => [each, 1]));
  const before: Record<string, string[]> = {};
  for (const [xid, number] of searches.flatMap((search) => [...search.before])) {
    before[xid] ??= [];
    before[xid].push(number);
  }
  return [
    JSON.stringify(Object.fromEntries(subjects)),
    searches.some(({ hasKeys }) => hasKeys),
    JSON.stringify(before),
  ];
}

/** Whether a row of a shared scan belongs to this search. */
function selects(search: Search, { subjects, xid, number, reach }: Found): boolean {
  if (subjects.some((subject) => search.subjects.has(subject))) return true;
  const later = search.before.get(xid);
  if (later === undefined || reach === null) return false;
  return BigInt(number) < BigInt(later) && BigInt(later) <= BigInt(reach);
}

function requestIn({ number, xid, key, revision, hex }: Found): WaitingRequest {
  const value = Buffer.from(hex ?? "", "hex");
  return { number, transaction: xid, value, stored: key === null ? undefined : { key, revision } };
}

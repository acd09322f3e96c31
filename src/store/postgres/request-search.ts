/**
 * Finds waiting *requests*: calls such as a signal or cancel that an application's transaction has
 * left, and that no process has carried out yet (`../inbox.ts`).
 *
 * Requests are selected by their *subjects*. A subject is the id of the request's task, or the
 * task's name with its key for `unique`, `throttle` or `debounce`. A search can also ask for the
 * requests that precede a given one in the same transaction.
 *
 * The database has no index for this, so a search scans all waiting requests. It is skipped if a
 * cache knows that no request has its subjects, and concurrent searches share one scan.
 */
import { shared } from "../../base/async/shared.ts";
import type { FoundRequests, RequestFilter, WaitingRequest } from "../inbox.ts";
import type { Database } from "./database.ts";
import { RequestedSubjects } from "./requested-subjects.ts";
import { subjectsIn } from "./sql/request-subjects.ts";
import { behindLargeSql, FOUND_MAX, searchSql } from "./sql/waiting-requests.ts";
import { byteArrays } from "./wire.ts";

/** A request as the SQL returns it. Only `searchSql` selects the members after `hex`. */
interface FoundRow {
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
  /** The scan has selected all requests of this transaction with a lower number than this. */
  readonly reach: string | null;
  /** The highest number of all waiting requests. */
  readonly newest: string;
}

interface Search {
  readonly subjects: ReadonlySet<string>;
  /** Whether any subject is a name with a key, which the server must parse requests for. */
  readonly hasKeys: boolean;
  /** Maps a transaction to a request's number; the search wants the requests before that one. */
  readonly before: ReadonlyMap<string, string>;
}

/** The searches of one store. */
export class RequestSearch {
  readonly subjectCache: RequestedSubjects;
  readonly #database: Database;
  readonly #searches: Search[] = [];

  constructor(database: Database) {
    this.#database = database;
    this.subjectCache = new RequestedSubjects(database);
  }

  async search(filter: RequestFilter): Promise<FoundRequests> {
    if (!this.#database.installed.hasRequestTable) return [];
    const { texts: keys, before = [] } = filter;
    const subjects = subjectsIn(filter);
    if (before.length === 0 && !(await this.subjectCache.mayHave(subjects))) return [];
    const search: Search = {
      subjects: new Set(subjects),
      hasKeys: keys.length > 0,
      before: new Map(before.map(({ transaction, number }) => [transaction, number])),
    };
    this.#searches.push(search);
    return (await this.#scanTogether()).get(search) as FoundRequests;
  }

  /**
   * The first requests of the transactions that are queued behind one with very many requests, so
   * that they can go ahead of it. `skipped` lists transactions to leave out.
   */
  async behindLarge(skipped: readonly string[]): Promise<WaitingRequest[]> {
    const { quotedSchema, installed } = this.#database;
    if (!installed.hasRequestTable) return [];
    const found = await this.#find(behindLargeSql(quotedSchema), [byteArrays(skipped)]);
    return found.filter(({ hex }) => hex !== null).map(requestIn);
  }

  /** One scan for all searches that were queued when it began. */
  readonly #scanTogether = shared(async () => new Map(await this.#scan(this.#searches.splice(0))));

  async #scan(searches: readonly Search[]): Promise<[Search, FoundRequests][]> {
    const found = await this.#find(searchSql(this.#database.quotedSchema), parametersOf(searches));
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
      const matches = requests.filter((_, index) => isMatch(search, rows[index] as FoundRow));
      // `FoundRequests` is an array with two further members.
      return [search, Object.assign(matches, { isCut, newest: rows[0]?.newest })];
    });
  }

  async #find(text: string, values: (string | boolean | Buffer)[]): Promise<FoundRow[]> {
    const columns = ["text?", "boolean"] as const;
    const [json, awaitsFlush] = await this.#database.statements.row({ text, values, columns });
    // The query has seen revisions that ordinary reads show only once this has made them durable.
    if (awaitsFlush === "t") await this.#database.maintain();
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

/**
 * Whether a row of a shared scan belongs to this search. A search for what precedes request 12 gets
 * request 10 if the `reach` is at least 12. Below that, the scan has only some of the predecessors.
 */
function isMatch(search: Search, { subjects, xid, number, reach }: FoundRow): boolean {
  if (subjects.some((subject) => search.subjects.has(subject))) return true;
  const successor = search.before.get(xid);
  if (successor === undefined || reach === null) return false;
  return BigInt(number) < BigInt(successor) && BigInt(successor) <= BigInt(reach);
}

function requestIn({ number, xid, key, revision, hex }: FoundRow): WaitingRequest {
  const value = Buffer.from(hex ?? "", "hex");
  return { number, transaction: xid, value, stored: key === null ? undefined : { key, revision } };
}

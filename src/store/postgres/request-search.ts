/**
 * Finds waiting requests (`../inbox.ts`) by their *subjects*: the id of their task, or its name
 * with the key of its claim. That takes a scan of all waiting requests. So it is skipped for
 * subjects that no request has, and concurrent searches share one scan.
 */
import { shared } from "../../base/async/shared.ts";
import type { FoundRequests, RequestFilter, WaitingRequest } from "../inbox.ts";
import type { Database } from "./database.ts";
import { RequestedSubjects } from "./requested-subjects.ts";
import { subjectsIn } from "./sql/request-subjects.ts";
import { behindLargeSql, FOUND_MAX, searchSql } from "./sql/waiting-requests.ts";
import { byteArrays } from "./wire.ts";

/** A row of `answerSql`. The members after `hex` are only in the answer to `searchSql`. */
interface Found {
  readonly number: string;
  readonly xid: string;
  readonly key: string | null;
  readonly revision: number;
  /** Null if the answer is too large. */
  readonly hex: string | null;
  readonly subjects: readonly string[];
  /** The highest number in its transaction whose earlier requests were selected. */
  readonly reach: string | null;
  readonly newest: string;
}

/** What one caller looks for. */
interface Search {
  readonly subjects: ReadonlySet<string>;
  readonly hasKeys: boolean;
  /** By transaction, the number whose earlier requests it wants. */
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

  /** See `StoreRequests.search`. */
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

  /** See `StoreRequests.behindLarge`. */
  async behindLarge(skipped: readonly string[]): Promise<WaitingRequest[]> {
    if (!this.#database.hasRequests) return [];
    const found = await this.#find(behindLargeSql(this.#database.s), [byteArrays(skipped)]);
    return found.filter(({ hex }) => hex !== null).map(requestIn);
  }

  /** Call this when no request waits. */
  forget(): void {
    this.#requested.forget();
  }

  readonly #scanTogether = shared(async () => new Map(await this.#scan(this.#searches.splice(0))));

  async #scan(searches: readonly Search[]): Promise<[Search, FoundRequests][]> {
    const found = await this.#find(searchSql(this.#database.s), parametersOf(searches));
    const rows = found.slice(0, FOUND_MAX).filter(({ hex }) => hex !== null);
    const isCut = rows.length < found.length;
    if (isCut && searches.length > 1) {
      // The backlog of one search has crowded out the requests of the others.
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

  /** The query may see revisions that are not durable yet, so this waits until reads show them. */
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

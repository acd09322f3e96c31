import { shared } from "../../base/async/shared.ts";
import type { FoundRequests, RequestFilter, StoreRequests, WaitingRequest } from "../inbox.ts";
import { prefixRange } from "../range.ts";
import type { Database } from "./database.ts";
import { RequestSearch } from "./request-search.ts";
import { INTAKE } from "./sql/inbox.ts";
import { FOUND_MAX, hasEntriesSql, hasHadRowsSql, takeInAheadSql } from "./sql/waiting-requests.ts";

/** A snapshot in which no transaction has committed. */
const BEGINNING = "1:1:";
/** Most calls of `maintain` in one {@link takeInAll}, in case requests keep coming. */
const INTAKES_MAX = 2_000;

/**
 * Implements `StoreRequests` of `../inbox.ts`, which documents the methods. A *request* is a call,
 * such as a cancel, that an application's transaction has left for a process to carry out.
 *
 * A request begins as a row of the table `requests`. After its transaction has committed, it is
 * *taken in*: `Database.maintain` moves it to an entry of the store. The periodic poll does that by
 * itself, and this class on demand. It reads first, so it writes nothing while no request waits.
 */
export class RequestIntake implements StoreRequests {
  readonly momentIn: StoreRequests["momentIn"];
  readonly #database: Database;
  readonly #search: RequestSearch;
  /**
   * A PostgreSQL snapshot, and the server run that it belongs to. All requests that are visible in
   * it were taken in, so checks only look at transactions that have committed since.
   */
  #takenIn = { server: "", snapshot: BEGINNING };
  /** The last check found nothing, and `isUsed`, which only the full check updates, is true. */
  #mayCheckRowsOnly = false;

  constructor(database: Database, momentIn: StoreRequests["momentIn"]) {
    this.momentIn = momentIn;
    this.#database = database;
    this.#search = new RequestSearch(database);
  }

  get isUsed(): boolean {
    return this.#database.hasHadRequests;
  }

  readonly takeIn: () => Promise<void> = shared(async () => {
    const found = await (this.#mayCheckRowsOnly ? this.#checkRows() : this.#checkRowsAndEntries());
    if (found && (!found.hasRows || (await takeInAll(this.#database)))) this.#takenIn = found.at;
  });

  readonly isWaiting: () => Promise<boolean> = shared(async () => {
    const found = await this.#checkRowsAndEntries();
    if (found && !found.hasRows) this.#takenIn = found.at;
    return found !== undefined && (found.hasRows || found.hasEntries);
  });

  search(filter: RequestFilter): Promise<FoundRequests> {
    return this.#search.search(filter);
  }

  /** Finds requests that are stuck behind a very large transaction, and may overtake it. */
  behindLarge(skipped: readonly string[]): Promise<WaitingRequest[]> {
    return this.#search.behindLarge(skipped);
  }

  /** Takes in these requests before older ones, as many of them as fit into one revision. */
  async takeInAhead(requests: readonly WaitingRequest[]): Promise<void> {
    const { quotedSchema: s, statements } = this.#database;
    // There is no second batch. The statement moves nothing while the inbox has many plain writes,
    // so a second one could succeed where the first has not, and break the order of the requests.
    let bytes = 0;
    const first = requests.filter(({ value }, index) => {
      bytes += value.byteLength;
      return index === 0 || (index < FOUND_MAX && bytes <= INTAKE.bytes);
    });
    const numbers = first.map(({ number }) => number);
    await statements.row({ text: takeInAheadSql(s, numbers), columns: [], purpose: "write" });
  }

  /** The cheap check of an idle store. Its SQL names no table, so it is safe to prepare. */
  async #checkRows() {
    const { quotedSchema: s, statements } = this.#database;
    const text = `select ${hasRowsSql(s)}, ${s}.server(), pg_current_snapshot()::text`;
    const [hasRows, server, snapshot] = await statements.row({
      text,
      prepared: text,
      values: [this.#takenIn.server, this.#takenIn.snapshot],
      columns: ["boolean", "text", "text"],
    });
    if (hasRows === "t") this.#mayCheckRowsOnly = false;
    return { hasRows: hasRows === "t", at: { server: String(server), snapshot: String(snapshot) } };
  }

  async #checkRowsAndEntries() {
    const { quotedSchema: s, statements, installed } = this.#database;
    if (!installed.hasRequestTable) return undefined;
    const [hasRows, hasEntries, isUsed, server, snapshot] = await statements.row({
      text: `select ${hasRowsSql(s)}, ${hasEntriesSql(s)}, ${hasHadRowsSql(s)},
        ${s}.server(), pg_current_snapshot()::text`,
      values: [this.#takenIn.server, this.#takenIn.snapshot],
      columns: ["boolean", "boolean", "boolean", "text", "text"],
    });
    if (isUsed === "t" || hasEntries === "t") this.#database.hasHadRequests = true;
    const isEmpty = hasRows !== "t" && hasEntries !== "t";
    if (isEmpty) this.#search.subjectCache.forget();
    this.#mayCheckRowsOnly = isEmpty && this.isUsed;
    const at = { server: String(server), snapshot: String(snapshot) };
    return { hasRows: hasRows === "t", hasEntries: hasEntries === "t", at };
  }
}

/** Takes in all committed deposits and requests. Returns false if more keep coming. */
export async function takeInAll(database: Database): Promise<boolean> {
  for (let round = 0; round < INTAKES_MAX; round += 1) {
    const { more } = await database.maintain(prefixRange(""));
    if (!more) return true;
  }
  return false;
}

/** The condition that requests were committed since the snapshot `$2` of the server `$1`. */
function hasRowsSql(s: string): string {
  return `${s}.has_requests(case when ${s}.server() = $1::text then $2::text
    else '${BEGINNING}' end::pg_snapshot)`;
}

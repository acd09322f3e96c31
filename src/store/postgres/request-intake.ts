import { shared } from "../../base/async/shared.ts";
import type { FoundRequests, RequestFilter, StoreRequests, WaitingRequest } from "../inbox.ts";
import { prefixRange } from "../range.ts";
import type { Database } from "./database.ts";
import { RequestSearch } from "./request-search.ts";
import { INTAKE } from "./sql/inbox.ts";
import { FOUND_MAX, hasEntriesSql, isUsedSql, takeAheadSql } from "./sql/waiting-requests.ts";

/** A snapshot in which no transaction has committed. */
const BEGINNING = "1:1:";
/** Most intakes in one call, in case requests keep coming. */
const INTAKES_MAX = 2_000;

/**
 * Gives access to *requests*: calls such as a signal or cancel that an application's transaction
 * has left for a process to carry out (`../inbox.ts`).
 *
 * A request begins as a row of the table `requests`. After its transaction has committed, it is
 * *taken in*: moved to a key of the store, where it is an entry. The store's periodic poll does
 * that by itself; this class does it on demand. It checks with a read first, so it writes nothing
 * while there are no requests. `shared` lets concurrent callers share one run.
 */
export class RequestIntake implements StoreRequests {
  readonly #database: Database;
  readonly #search: RequestSearch;
  /**
   * A PostgreSQL snapshot, and the server run that it belongs to. All requests that are visible in
   * it were taken in, so checks only look at transactions that have committed since.
   */
  #takenIn = { server: "", snapshot: BEGINNING };
  /** Whether the last check found nothing, in a schema that has had requests. */
  #isQuiet = false;

  constructor(database: Database) {
    this.#database = database;
    this.#search = new RequestSearch(database);
  }

  /** Whether this process knows that the store has ever had a request. */
  get isUsed(): boolean {
    return this.#database.hasHadRequests;
  }

  /** Resolves when the requests that were committed before the call are taken in. */
  readonly takeIn: () => Promise<void> = shared(async () => {
    const found = await (this.#isQuiet ? this.#checkRows() : this.#check());
    let more = found?.hasRows === true;
    for (let round = 0; more && round < INTAKES_MAX; round += 1) {
      ({ more } = await this.#database.tend(prefixRange("")));
    }
    if (found && !more) this.#takenIn = found.at;
  });

  /** Whether a committed request has not been carried out yet, be it a row or an entry. */
  readonly isWaiting: () => Promise<boolean> = shared(async () => {
    const found = await this.#check();
    if (found && !found.hasRows) this.#takenIn = found.at;
    return found !== undefined && (found.hasRows || found.hasEntries);
  });

  search(filter: RequestFilter): Promise<FoundRequests> {
    return this.#search.search(filter);
  }

  /** The first requests of the transactions behind a large one, except for those `skipped`. */
  behindLarge(skipped: readonly string[]): Promise<WaitingRequest[]> {
    return this.#search.behindLarge(skipped);
  }

  /** Takes in these requests before older ones, as many of them as fit into one revision. */
  async takeInAhead(requests: readonly WaitingRequest[]): Promise<void> {
    const { s, statements } = this.#database;
    // Only one batch is moved: a second batch could overtake a first one that was held back because
    // ordinary writes of transactions (deposits) had to be taken in before it.
    let bytes = 0;
    const first = requests.filter(({ value }, index) => {
      bytes += value.byteLength;
      return index === 0 || (index < FOUND_MAX && bytes <= INTAKE.bytes);
    });
    const numbers = first.map(({ number }) => number);
    await statements.row({ text: takeAheadSql(s, numbers), columns: [], purpose: "write" });
  }

  /**
   * The cheap check of an idle store, for new rows only. Its SQL names no table, so it is safe to
   * prepare.
   */
  async #checkRows() {
    const { s, statements } = this.#database;
    const text = `select ${hasRowsSql(s)}, ${s}.server(), pg_current_snapshot()::text`;
    const [hasRows, server, snapshot] = await statements.row({
      text,
      prepared: text,
      values: [this.#takenIn.server, this.#takenIn.snapshot],
      columns: ["boolean", "text", "text"],
    });
    if (hasRows === "t") this.#isQuiet = false;
    return { hasRows: hasRows === "t", at: { server: String(server), snapshot: String(snapshot) } };
  }

  /** The full check, for rows and entries; `undefined` if the schema has no table for requests. */
  async #check() {
    const { s, statements, hasRequests } = this.#database;
    if (!hasRequests) return undefined;
    const [hasRows, hasEntries, isUsed, server, snapshot] = await statements.row({
      text: `select ${hasRowsSql(s)}, ${hasEntriesSql(s)}, ${isUsedSql(s)},
        ${s}.server(), pg_current_snapshot()::text`,
      values: [this.#takenIn.server, this.#takenIn.snapshot],
      columns: ["boolean", "boolean", "boolean", "text", "text"],
    });
    if (isUsed === "t" || hasEntries === "t") this.#database.hasHadRequests = true;
    const isEmpty = hasRows !== "t" && hasEntries !== "t";
    if (isEmpty) this.#search.forget();
    this.#isQuiet = isEmpty && this.isUsed;
    const at = { server: String(server), snapshot: String(snapshot) };
    return { hasRows: hasRows === "t", hasEntries: hasEntries === "t", at };
  }
}

/** The condition that requests were committed since the snapshot `$2` of the server `$1`. */
function hasRowsSql(s: string): string {
  return `${s}.has_requests(case when ${s}.server() = $1::text then $2::text
    else '${BEGINNING}' end::pg_snapshot)`;
}

/**
 * The SQL that etask runs inside the application's own transaction, for calls with the option `tx`.
 * Such a call does not write to the store. It inserts a *deposit*: a row of the table `inbox`,
 * which the store moves to its keys after the transaction has committed. A *request* is a deposit
 * that a process must still carry out, such as a cancel.
 *
 * A *server* is a string that names one run of a PostgreSQL server and its database, so it changes
 * with every restart, failover or restore. In the SQL, `s` is the quoted name of the schema.
 */
import { within } from "../../base/async/within.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import { type Deposit, FOLLOWS_REQUEST, type NewValue, REQUEST_PREFIX } from "../inbox.ts";
import type { Revision } from "../store.ts";
import { StoreRefusedError, StoreUnavailableError } from "../store-errors.ts";
import { newestUpToSql, verdictOn } from "./continuity.ts";
import type { Database } from "./database.ts";
import { hasSqlState } from "./failure.ts";
import { mendAdvice, renamedText } from "./schema-warnings.ts";
import { formerNameSql } from "./sql/install.ts";
import { hasRequestedSql } from "./sql/requests.ts";
import { isRequestedSql } from "./sql/waiting-requests.ts";
import type { CallerTransaction } from "./transaction.ts";

/** The SQLSTATEs for a missing schema, table and function. */
const NOT_INSTALLED = ["3F000", "42P01", "42883"];
/** Maximum number of tries in one call if the server keeps restarting. */
const TRIES_MAX = 3;
/** How long a call that would otherwise be refused waits for the store to name its server. */
const IDENTIFY_MS = 5_000;

/**
 * What `#identify` learns about the transaction's database: its server; the schema's former name,
 * if it was renamed; its newest revision up to the highest that this process has seen; and whether
 * its table `log` has the same OID as the store's.
 */
type Identity = [server: string, formerName: string | null, newest: unknown, isSameTable: boolean];

/** The caller's transaction, after an insert. */
export interface Inserted {
  readonly id: string;
  /** The server that assigned the transaction's id. */
  readonly server: string;
  /** A revision from before the insert. */
  readonly revision: Revision;
}

/**
 * Reads and inserts deposits through the caller's transaction. Normally this needs no other
 * connection, which matters behind a pooler, where such transactions may hold all connections.
 *
 * Each statement checks that it runs on the server that the store has last reached, and normally it
 * does. If not, either the store's server has restarted, or the user has passed a transaction of
 * another database. A second statement in the transaction decides:
 *
 * - The database has another name: the call fails with `InvalidOptionsError`.
 * - It has the same name, and the highest revision that this process has seen (`continuity.ts`):
 *   the statement is repeated there. If compaction has removed that revision, the same table `log`
 *   suffices, because a deposit depends on no history. A physical copy of the database passes this
 *   test too; the store's next poll reveals it, and a warning is published.
 * - It has the same name, but fails this test: it is another database, or the store's after a
 *   failover or restore that lost writes. Only the store's own connection can tell, so the call
 *   waits briefly for it. Without an answer, it fails with an error that callers retry.
 */
export class Deposits {
  readonly #database: Database;
  readonly #address: string;
  readonly #clock: Clock;
  /** A server that was mistaken for the store's, but turned out to be a copy. */
  #copy: string | undefined;

  constructor(database: Database, address: string, clock: Clock) {
    this.#database = database;
    this.#address = address;
    this.#clock = clock;
  }

  /**
   * Returns the values at `keys` that the transaction sees: durable entries, or else deposits that
   * will become entries. The special key `request/` has an empty value if a new deposit would
   * overtake an earlier request.
   *
   * Above "read committed", the transaction's snapshot may show a row that was deleted since, so
   * there only rows that no transaction has marked as deleted (`xmax`) count. A serializable
   * transaction skips the inbox, because two transactions that read and write it would conflict.
   */
  async read(tx: CallerTransaction, keys: readonly string[]): Promise<NewValue[]> {
    const { s } = this.#database;
    const isolation = "current_setting('transaction_isolation')";
    const isCurrent = `(xmax = '0' or ${isolation} = 'read committed')`;
    // The condition that a committed request waits for one of the tasks whose keys are read.
    const follows = this.#database.hasRequests ? isRequestedSql(s, "$2::text::json") : "false";
    const text = `select case when ${s}.server() <> $1::text then 'elsewhere' else (
      select json_agg(encode(coalesce(
        case when name = '${REQUEST_PREFIX}' and (${hasRequestedSql(s)} or ${follows}) then ''::bytea end,
        (select value from ${s}.entries where key = wanted and ${isCurrent}
          and created <= ${s}.durable_revision()),
        (select value from ${s}.inbox where key = wanted and ${isCurrent}
          and ${isolation} <> 'serializable' order by refused_key limit 1)), 'hex') order by n)::text
      from json_array_elements_text($2::text::json) with ordinality k(name, n),
        convert_to(name, 'UTF8') wanted) end as answer`;
    const { answer } = await this.#runInStore(tx, () => text, JSON.stringify(keys));
    const values = JSON.parse(answer) as (string | null)[];
    return keys.flatMap((key, index) => {
      const hex = values[index];
      return typeof hex === "string" ? [{ key, value: Buffer.from(hex, "hex") }] : [];
    });
  }

  /**
   * Inserts the deposits, which are all requests or all ordinary ones. `isTicking` says that this
   * process is polling the store frequently. The highest revision that it has seen is then recent
   * enough for the result; otherwise the statement also selects the current revision.
   */
  async insert(
    tx: CallerTransaction,
    deposits: readonly Deposit[],
    isTicking: boolean,
  ): Promise<Inserted> {
    const { s } = this.#database;
    let seen: Revision = 0;
    const rows = JSON.stringify(deposits.map(rowOf));
    const isRequest = deposits[0]?.key.startsWith(REQUEST_PREFIX);
    if (isRequest && !this.#database.hasRequests) throw needsUpgrade(s.slice(1, -1));
    const text = () => {
      // Read again for each try, because a failover may have lost the previous try's revision.
      seen = this.#database.seen;
      const given = `($1::text, $2::text, ${tx.isSurelyOpen()})`;
      const call = isRequest
        ? `${s}.deposit_requests${given}`
        : `case when ${hasRequestedSql(s)} then 'follows' else ${s}.deposit${given} end`;
      const answer = isTicking ? call : `concat_ws(' ', ${call}, ${s}.durable_revision())`;
      return `select ${answer} as answer`;
    };
    let found = await this.#runInStore(tx, text, rows);
    // "again": the SQL function could not tell whether a transaction is open, and has only taken a
    // transaction id. If the second call still has that id, it inserts the rows.
    if (found.answer.startsWith("again")) found = await this.#runInStore(tx, text, rows);
    // "follows": the transaction has already left a request, which a deposit must not overtake.
    if (found.answer.startsWith("follows")) throw FOLLOWS_REQUEST;
    // On success, the answer is "{transaction id}" or "{transaction id} {revision}".
    const [, id, revision = seen] = /^(\d+)(?: (\d+))?$/.exec(found.answer) ?? [];
    if (id === undefined) throw tx.notOpen();
    return { id, server: found.server, revision: Number(revision) };
  }

  /**
   * Runs a statement with the expected server as `$1` and `value` as `$2`. On any other server the
   * statement answers "elsewhere"; it is then repeated if that server turns out to be the store's.
   */
  async #runInStore(tx: CallerTransaction, text: () => string, value: string) {
    let { server } = this.#database;
    for (let tries = 0; tries < TRIES_MAX; tries += 1) {
      const answer = await this.#run(tx, text(), [server, value]);
      if (!answer.startsWith("elsewhere")) return { answer, server };
      server = await this.#identify(tx);
    }
    throw this.#unconfirmed();
  }

  /** Returns the transaction's server if it holds this store's data, as after a restart. */
  async #identify(tx: CallerTransaction): Promise<string> {
    const { s, seen, server: known, logOid } = this.#database;
    const schema = s.slice(1, -1);
    const text = `select json_build_array(${s}.server(), ${formerNameSql(schema)},
      ${newestUpToSql(s, String(seen))}, '${s}.log'::regclass::oid = ${logOid})::text as answer`;
    const answer: Identity = JSON.parse(await this.#run(tx, text, []));
    const [server, formerName, newest, isSameTable] = answer;
    const verdict = verdictOn(seen, newest);
    const mayBeStore = verdict === "kept" || (verdict === "unknown" && isSameTable);
    if (formerName) throw new StoreRefusedError(renamedText(schema, formerName));
    const [theirs, ours] = [parseServer(server), parseServer(known)];
    const isSameRun = theirs.startedAt === ours.startedAt;
    const hasSameName = theirs.database === ours.database;
    const isStore = hasSameName && (isSameRun || mayBeStore) && server !== this.#copy;
    // This also updates `database.server` for the next call.
    const identified = this.#database.identify();
    void identified.then((actual) => {
      if (isStore && !isSameRun && actual === known) this.#reportCopy(server);
    });
    if (isStore || server === this.#database.server) return server;
    if (!hasSameName) throw this.#elsewhere();
    const actual = await within(identified, { ms: IDENTIFY_MS, clock: this.#clock });
    if (server === this.#database.server) return server;
    throw actual === undefined ? this.#unconfirmed() : this.#elsewhere();
  }

  /** Warns once that deposits went to `server`, which only holds a copy of the store. */
  #reportCopy(server: string): void {
    if (server === this.#copy) return;
    this.#copy = server;
    publish("etask:store:misconfigured", {
      problem: `tx was a transaction in a copy of ${this.#address}, and its tasks are in that copy`,
      advice: "Give the store and your transactions the same database.",
    });
  }

  async #run(tx: CallerTransaction, text: string, values: readonly string[]): Promise<string> {
    try {
      return String(await tx.run(text, values));
    } catch (error) {
      throw hasSqlState(error, ...NOT_INSTALLED) ? this.#elsewhere(error) : error;
    }
  }

  #unconfirmed(): StoreUnavailableError {
    return new StoreUnavailableError(
      `tx is a transaction on a different server, as after a failover, and ${this.#address} ` +
        "has not confirmed that it is the store's. Roll back, and repeat the transaction.",
      "no",
    );
  }

  /** The error for a transaction that belongs to another database. */
  #elsewhere(cause?: unknown): InvalidOptionsError {
    return new InvalidOptionsError(
      `tx is a transaction of another database than the store's, ${this.#address}. No task was ` +
        "enqueued. Put the store into the database of your transactions, or remove tx. If the " +
        "database has just been restored, repeat the transaction.",
      { cause },
    );
  }
}

function needsUpgrade(schema: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `With tx, signals, cancels, unique, throttle and debounce need an upgrade of schema ${schema}. ` +
      mendAdvice(schema),
  );
}

/** Splits a server's name, which is `{start time}/{database}/{file number of a table}`. */
function parseServer(server: string): { readonly startedAt: unknown; readonly database: string } {
  const [startedAt, ...rest] = server.split("/");
  return { startedAt, database: rest.slice(0, -1).join("/") };
}

function rowOf({ key, refusedKey, value, others }: Deposit): object {
  const bytea = (bytes: string | Uint8Array) => `\\x${Buffer.from(bytes).toString("hex")}`;
  return {
    key: bytea(key),
    refused_key: bytea(refusedKey),
    value: bytea(value),
    other_keys: others.map((other) => bytea(other.key)),
    other_values: others.map((other) => bytea(other.value)),
  };
}

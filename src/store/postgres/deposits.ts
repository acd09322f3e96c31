/**
 * The SQL that etask runs inside the application's own transaction, for calls with the option `tx`.
 * Such a call does not write to the store. It inserts a *deposit*: a row of the table `inbox`,
 * which the store moves to its keys after the transaction has committed. A *request* is a deposit
 * that a process must still carry out, such as a cancel.
 *
 * A `server` is an identity that changes with every restart, failover or restore:
 * `{start time}/{database}/{file number of a table}`.
 */
import { within } from "../../base/async/within.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import {
  type Deposit,
  FOLLOWS_REQUEST,
  type Moment,
  type NewValue,
  REQUEST_PREFIX,
} from "../inbox.ts";
import type { Revision } from "../store.ts";
import { StoreRefusedError, StoreUnavailableError } from "../store-errors.ts";
import { newestUpToSql, verdictOn } from "./continuity.ts";
import type { Database } from "./database.ts";
import { hasSqlState } from "./failure.ts";
import { renamedText, upgradeAdvice } from "./schema-warnings.ts";
import { newestIn } from "./sql/common.ts";
import { formerNameSql } from "./sql/install.ts";
import { hasRequestedSql } from "./sql/requests.ts";
import { isRequestedSql } from "./sql/waiting-requests.ts";
import type { CallerTransaction } from "./transaction.ts";

/** The SQLSTATEs for a missing schema, table and function. */
const NOT_INSTALLED = ["3F000", "42P01", "42883"];
/** Limits one call if the server keeps restarting. */
const TRIES_MAX = 3;
/** How long a call that would otherwise be refused waits for the store to name its server. */
const IDENTIFY_MS = 5_000;

/** The SQL's answer if it runs on another server than expected. */
const ELSEWHERE = "elsewhere";
/** Its answer if it cannot tell whether a transaction is open. The next call can. */
const CALL_AGAIN = "again";
/** Its answer if the transaction has already left a request, which a deposit must not overtake. */
const FOLLOWS = "follows";

type Identity = [server: string, formerName: string | null, newest: unknown, isSameLog: boolean];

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
 * Each statement checks that it runs on the server that the store has last reached. If not, that
 * server has restarted, or `tx` belongs to another database; see {@link compareServers}.
 */
export class Deposits {
  readonly #database: Database;
  readonly #address: string;
  readonly #clock: Clock;
  /** A server that was mistaken for the store's, but turned out to be a copy. */
  #copyServer: string | undefined;

  constructor(database: Database, clock: Clock) {
    this.#database = database;
    this.#address = database.location.address;
    this.#clock = clock;
  }

  /**
   * Returns the values at `keys` that the transaction sees: durable entries, or else deposits that
   * will become entries. The special key `request/` has an empty value if a new deposit would
   * overtake an earlier request.
   */
  async read(tx: CallerTransaction, keys: readonly string[]): Promise<NewValue[]> {
    const text = readSql(this.#database);
    const { answer } = await this.#runInStore(tx, () => text, JSON.stringify(keys));
    const values = JSON.parse(answer) as (string | null)[];
    return keys.flatMap((key, index) => {
      const hex = values[index];
      return typeof hex === "string" ? [{ key, value: Buffer.from(hex, "hex") }] : [];
    });
  }

  /** The newest revision, and the deposits that write under `prefix`, in one snapshot of `tx`. */
  async momentIn(tx: CallerTransaction, prefix: string): Promise<Moment> {
    const text = momentSql(this.#database.quotedSchema);
    const [asOf, deposits] = JSON.parse((await this.#runInStore(tx, () => text, prefix)).answer);
    return { asOf, deposits };
  }

  /**
   * Inserts the deposits, which are all requests or all ordinary ones. `isPolling` says that the
   * highest revision known to this process is recent; otherwise the statement selects one.
   */
  async insert(
    tx: CallerTransaction,
    deposits: readonly Deposit[],
    isPolling: boolean,
  ): Promise<Inserted> {
    const { location, quotedSchema: s, installed } = this.#database;
    const rows = JSON.stringify(deposits.map(rowOf));
    const isRequest = deposits[0]?.key.startsWith(REQUEST_PREFIX);
    if (isRequest && !installed.hasRequestTable) throw needsUpgrade(location.schema);
    const buildText = () => {
      const args = `($1::text, $2::text, ${tx.isSurelyOpen()})`;
      const call = isRequest
        ? `${s}.deposit_requests${args}`
        : `case when ${hasRequestedSql(s)} then '${FOLLOWS}' else ${s}.deposit${args} end`;
      const answer = isPolling ? call : `concat_ws(' ', ${call}, ${s}.durable_revision())`;
      return `select ${answer} as answer`;
    };
    let result = await this.#runInStore(tx, buildText, rows);
    if (result.answer.startsWith(CALL_AGAIN)) result = await this.#runInStore(tx, buildText, rows);
    const { answer, server, highestRevision } = result;
    if (answer.startsWith(FOLLOWS)) throw FOLLOWS_REQUEST;
    // On success, the answer is "{transaction id}" or "{transaction id} {revision}".
    const [, id, revision = highestRevision] = /^(\d+)(?: (\d+))?$/.exec(answer) ?? [];
    if (id === undefined) throw tx.notOpen();
    return { id, server, revision: Number(revision) };
  }

  /** Runs a statement with the store's server as `$1` and `value` as `$2`, also after a restart. */
  async #runInStore(tx: CallerTransaction, buildText: () => string, value: string) {
    let { server } = this.#database;
    for (let tries = 0; tries < TRIES_MAX; tries += 1) {
      // Read for each try, because a failover may have lost the previous try's revision.
      const { highestRevision } = this.#database;
      const answer = await this.#run(tx, buildText(), [server, value]);
      if (!answer.startsWith(ELSEWHERE)) return { answer, server, highestRevision };
      server = await this.#requireStoreServer(tx);
    }
    throw this.#unconfirmedError();
  }

  /** Returns the transaction's server if it holds this store's data, and throws otherwise. */
  async #requireStoreServer(tx: CallerTransaction): Promise<string> {
    const database = this.#database;
    const { location, quotedSchema: s, highestRevision, server: lastServer } = database;
    const isSameLogSql = `'${s}.log'::regclass::oid = ${database.installed.logOid}`;
    const text = `select json_build_array(${s}.server(), ${formerNameSql(location.schema)},
      ${newestUpToSql(s, String(highestRevision))}, ${isSameLogSql})::text as answer`;
    const identity: Identity = JSON.parse(await this.#run(tx, text, []));
    const [txServer, formerName, newest, isSameLog] = identity;
    if (formerName) throw new StoreRefusedError(renamedText(location.schema, formerName));
    const verdict = verdictOn(highestRevision, newest);
    // After a compaction the same table `log` suffices, because a deposit depends on no history.
    const hasOurHistory = verdict === "kept" || (verdict === "unknown" && isSameLog);
    const match = compareServers(txServer, lastServer, hasOurHistory);

    // Meanwhile the store's own connection finds its server, and updates `database.server`.
    const identifying = database.identifyServer();
    if ((match === "same-run" || match === "restarted") && txServer !== this.#copyServer) {
      void identifying.then((storeServer) => {
        if (match === "restarted" && storeServer === lastServer) this.#reportCopy(txServer);
      });
      return txServer;
    }
    if (txServer === database.server) return txServer;
    if (match === "other-database") throw this.#otherDatabaseError();
    const storeServer = await within(identifying, { ms: IDENTIFY_MS, clock: this.#clock });
    // The wait may have changed `database.server`.
    if (txServer === database.server) return txServer;
    throw storeServer === undefined ? this.#unconfirmedError() : this.#otherDatabaseError();
  }

  /** Warns once that deposits went to `server`, which only holds a copy of the store. */
  #reportCopy(server: string): void {
    if (server === this.#copyServer) return;
    this.#copyServer = server;
    publish("etask:store:misconfigured", {
      problem: `tx was a transaction in a copy of ${this.#address}, and its tasks are in that copy`,
      advice: "Give the store and your transactions the same database.",
    });
  }

  async #run(tx: CallerTransaction, text: string, values: readonly string[]): Promise<string> {
    try {
      return String(await tx.run(text, values));
    } catch (error) {
      throw hasSqlState(error, ...NOT_INSTALLED) ? this.#otherDatabaseError(error) : error;
    }
  }

  #unconfirmedError(): StoreUnavailableError {
    return new StoreUnavailableError(
      `tx is a transaction on a different server, as after a failover, and ${this.#address} ` +
        "has not confirmed that it is the store's. Roll back, and repeat the transaction.",
      "no",
    );
  }

  #otherDatabaseError(cause?: unknown): InvalidOptionsError {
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
      upgradeAdvice(schema),
  );
}

/**
 * Says what the transaction's server is, compared with the one that the store has last reached. A
 * physical copy of the database looks "restarted" too, until the store finds its server unchanged.
 * "unclear" is another database of the same name, or the store's after it has lost writes.
 */
function compareServers(txServer: string, lastServer: string, hasOurHistory: boolean) {
  const databaseOf = (server: string) => server.split("/").slice(1, -1).join("/");
  const startOf = (server: string) => server.split("/")[0];
  if (databaseOf(txServer) !== databaseOf(lastServer)) return "other-database";
  if (startOf(txServer) === startOf(lastServer)) return "same-run";
  return hasOurHistory ? "restarted" : "unclear";
}

/** Selects, on the server `$1`, the values of the keys in the JSON list `$2`: `["6869", null]`. */
function readSql({ quotedSchema: s, installed }: Database): string {
  const isolation = "current_setting('transaction_isolation')";
  // Above "read committed", the snapshot may show a row that was deleted since, which sets `xmax`.
  const isCurrent = `(xmax = '0' or ${isolation} = 'read committed')`;
  const requestWaits = installed.hasRequestTable ? isRequestedSql(s, "$2::text::json") : "false";
  const followsRequest = `(${hasRequestedSql(s)} or ${requestWaits})`;
  const entryValue = `select value from ${s}.entries where key = wanted and ${isCurrent}
          and created <= ${s}.durable_revision()`;
  // Two serializable transactions that read and write the inbox would conflict.
  const depositValue = `select value from ${s}.inbox where key = wanted and ${isCurrent}
          and ${isolation} <> 'serializable' order by refused_key limit 1`;
  return `select case when ${s}.server() <> $1::text then '${ELSEWHERE}' else (
      select json_agg(encode(coalesce(
        case when name = '${REQUEST_PREFIX}' and ${followsRequest} then ''::bytea end,
        (${entryValue}),
        (${depositValue})), 'hex') order by n)::text
      from json_array_elements_text($2::text::json) with ordinality k(name, n),
        convert_to(name, 'UTF8') wanted) end as answer`;
}

/** Selects, on the server `$1`, the moment for the prefix `$2`: `[17, ["refused/…"]]`. */
function momentSql(s: string): string {
  const deposits = `select encode(refused_key, 'escape')
    from ${s}.inbox, convert_to($2::text, 'UTF8') prefix
    where exists (select from unnest(other_keys) k where substr(k, 1, length(prefix)) = prefix)`;
  return `select case when ${s}.server() <> $1::text then '${ELSEWHERE}'
    else json_build_array(${newestIn(`${s}.log`)}, array(${deposits}))::text end as answer`;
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

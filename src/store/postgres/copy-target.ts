/**
 * The PostgreSQL side of `etask store copy`, which copies another store into an empty schema and
 * preserves the revisions of its entries.
 *
 * The command inspects the schema with `state`, and reserves it with `claim`, which locks out
 * ordinary clients. It then writes the entries with `insert`, verifies them with `has`, and finally
 * makes the store usable with `open`. A `CopyRun` identifies one run of the command. A later run
 * can take the schema over, so each statement checks that its run still owns the schema.
 */
import { createHash } from "node:crypto";
import type { Runtime } from "../../base/async/loop.ts";
import type { Entry, KeyRange, Revision } from "../store.ts";
import { StoreRefusedError } from "../store-errors.ts";
import { loadPg } from "./connection.ts";
import type { Row } from "./execution.ts";
import { sqlStateOf } from "./failure.ts";
import { type Run, runnerFor, withCheckedServer } from "./install.ts";
import {
  type CopyRun,
  claimSql,
  clearSql,
  digestSql,
  insertSql,
  NOT_OURS,
  openSql,
  targetStateSql,
} from "./sql/copy-target.ts";
import { installSql } from "./sql/install.ts";
import { COPY_VERSION, TABLES_VERSION } from "./sql/tables.ts";
import { type SqlRequest, Statements } from "./statements.ts";
import { type PostgresLocation, quoted } from "./url.ts";
import { bigints, byteArrays } from "./wire.ts";

/** One connection for the statements, and one to check on a statement that is slow to answer. */
const POOL = { min: 1, max: 2 };

/** What a schema holds. `value` is that of the key that was asked for. */
export type TargetState =
  | { readonly is: "empty" }
  | { readonly is: "unfinished"; readonly copyId: string }
  | { readonly is: "used"; readonly value: Uint8Array | undefined };

/** A schema that receives a copy, by the rules in `sql/copy-target.ts`. @throws StoreError */
export class CopyTarget implements AsyncDisposable {
  /** Names the store, without credentials. */
  readonly url: string;
  readonly #location: PostgresLocation;
  readonly #quotedSchema: string;
  readonly #statements: Statements;
  readonly #run: Run;

  constructor(location: PostgresLocation, runtime: Runtime) {
    loadPg();
    this.url = `postgres://${location.address}?schema=${location.schema}`;
    this.#location = location;
    this.#quotedSchema = quoted(location.schema);
    this.#statements = new Statements(location, POOL, runtime);
    this.#run = runnerFor(this.#statements, location);
  }

  /** Reports what the schema holds, with the value at `key` if it is in use. Changes nothing. */
  state(key: string): Promise<TargetState> {
    return withCheckedServer(this.#run, this.#location, async ({ isInstalled }) => {
      if (!isInstalled) return { is: "empty" };
      const sql = targetStateSql(this.#quotedSchema, key);
      const row = await this.#run(sql, "integer?", "text?", "boolean", "text?");
      const [version, copyId, hasData, hex] = row;
      if (Number(version) === COPY_VERSION) return { is: "unfinished", copyId: String(copyId) };
      if (Number(version) === TABLES_VERSION && hasData === "f") return { is: "empty" };
      return { is: "used", value: hex ? Buffer.from(hex, "hex") : undefined };
    });
  }

  /**
   * Creates missing tables, and closes the store for all but `run`. The store may have the entry
   * `key`, but no other. A dry run is rolled back.
   */
  claim(
    run: CopyRun,
    key: string,
    { dryRun = false }: { readonly dryRun?: boolean } = {},
  ): Promise<void> {
    return withCheckedServer(this.#run, this.#location, async ({ isInstalled }) => {
      const install = isInstalled ? "" : installSql(this.#location.schema);
      const claim = claimSql(this.#quotedSchema, run, key);
      await this.#run(`${install}${claim}${dryRun ? "rollback;" : ""}`).catch((error: Error) => {
        throw sqlStateOf(error.cause) === NOT_OURS ? this.notEmpty() : error;
      });
    });
  }

  /** Deletes all entries, in batches. Each batch returns the key at which the next one starts. */
  async clear(run: CopyRun): Promise<void> {
    const text = clearSql(this.#quotedSchema, run);
    for (let from: string | null | undefined = ""; typeof from === "string";) {
      const values: Buffer[] = [Buffer.from(from, "hex")];
      [, from] = await this.#runAsOwner({ text, values, columns: ["boolean", "hex?"] });
    }
  }

  /** Inserts entries with their revisions and versions, and without leases. */
  async insert(run: CopyRun, entries: readonly Entry[]): Promise<void> {
    const values = [
      byteArrays(entries.map(({ key }) => key)),
      byteArrays(entries.map(({ value }) => value)),
      bigints(entries.map(({ createRevision }) => createRevision)),
      bigints(entries.map(({ modRevision }) => modRevision)),
      bigints(entries.map(({ version }) => version)),
    ];
    const text = insertSql(this.#quotedSchema, run);
    await this.#runAsOwner({ text, values, columns: ["boolean"] });
  }

  /** Whether the range has exactly these entries, with the same revisions and versions. */
  async has(run: CopyRun, { start, end }: KeyRange, entries: readonly Entry[]): Promise<boolean> {
    const [, digest] = await this.#runAsOwner({
      text: digestSql(this.#quotedSchema, run),
      values: [Buffer.from(start), Buffer.from(end)],
      columns: ["boolean", "hex"],
    });
    return digest === digestOf(entries);
  }

  /** Opens the store. All of its new revisions are above `revision`. */
  async open(run: CopyRun, revision: Revision): Promise<void> {
    const text = `set transaction isolation level read committed;
      ${openSql(this.#quotedSchema, run, revision)}`;
    await this.#statements
      .row({ text, columns: [], purpose: "write", isCommit: true, isSlow: true })
      .catch((error: Error) => {
        throw sqlStateOf(error.cause) === NOT_OURS ? this.#takenOver() : error;
      });
  }

  /** The refusal of a schema that holds other data. */
  notEmpty(): StoreRefusedError {
    return new StoreRefusedError(
      `The target ${this.url} is not empty: it has records of an app, or the unfinished copy ` +
        "of another store. It was not changed. Name a new schema with ?schema=NAME in the URL.",
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#statements.close();
  }

  /** Runs a statement, and throws unless its first column says that this run owns the schema. */
  async #runAsOwner(request: SqlRequest): Promise<Row> {
    const row = await this.#statements.row({ ...request, purpose: "write", isSlow: true });
    if (row[0] !== "t") throw this.#takenOver();
    return row;
  }

  #takenOver(): StoreRefusedError {
    return new StoreRefusedError(
      `Another run of etask store copy has taken over ${this.url}, or its server has restarted. ` +
        "If no other run is under way, run the command again.",
    );
  }
}

/** The same as `digestSql`: each entry is hashed in the form of `packed` in `sql/common.ts`. */
function digestOf(entries: readonly Entry[]): string {
  const all = createHash("sha256");
  // Its last 8 bytes are the lease, and stay 0.
  const head = Buffer.alloc(40);
  for (const { key, value, createRevision, modRevision, version } of entries) {
    head.writeInt32BE(Buffer.byteLength(key), 0);
    head.writeInt32BE(value.byteLength, 4);
    head.writeBigInt64BE(BigInt(createRevision), 8);
    head.writeBigInt64BE(BigInt(modRevision), 16);
    head.writeBigInt64BE(BigInt(version), 24);
    all.update(createHash("sha256").update(head).update(key).update(value).digest());
  }
  return all.digest("hex");
}

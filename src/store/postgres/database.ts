import { messageOf } from "../../base/errors.ts";
import type { AllLimits } from "../limits.ts";
import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { StoreUnavailableError } from "../store-errors.ts";
import type { Row } from "./connection.ts";
import { sqlStateOf } from "./failure.ts";
import { HintSecret } from "./hint-secret.ts";
import type { Installed } from "./install.ts";
import { renamedText } from "./schema-warnings.ts";
import { RAISED } from "./sql/common.ts";
import { formerNameSql } from "./sql/install.ts";
import { JUMP_MIN } from "./sql/writing.ts";
import type { SqlRequest, Statements } from "./statements.ts";
import { membersIn } from "./wire.ts";

/** No key is in this range. */
const NOWHERE: KeyRange = { start: "", end: "" };

const UNKNOWN_TYPE = "42704";

/** A call of a procedure that writes. Its last parameter or first column must be a `bigint`. */
export interface ProcedureCall extends Omit<SqlRequest, "text" | "purpose"> {
  readonly procedure: "commit" | "tend" | "revoke";
  /** The SQL of an argument, given that of its parameter, by index. */
  readonly computed?: Readonly<Record<number, (parameter: string) => string>>;
}

/** The answer of the procedure `tend`. */
export interface Tended {
  /** The inbox has further rows in the range. */
  readonly more: boolean;
  /** Those of the given transactions that had not ended before the inbox was read. */
  readonly open: readonly string[];
  readonly server: string;
  /** Time until the next lease expires, unless it is renewed. */
  readonly expiryMs: number;
}

/** The schema of a store, and what its answers have shown so far. */
export class Database {
  readonly statements: Statements;
  /** The quoted name of the schema. */
  readonly s: string;
  readonly limits: AllLimits;
  readonly secret: HintSecret;
  /** The id of the table `log`, which a restart and a failover keep. */
  readonly logOid: number;
  /** Whether the schema has the table and functions for requests. */
  readonly hasRequests: boolean;
  /** Whether it is known that a transaction has ever left a request. */
  hasHadRequests = false;
  /** The server that answered the last tick; see `server()` in `sql/writing.ts`. */
  server = "";
  /** The highest revision that any answer had. */
  seen: Revision = 0;
  /** Called before `seen` rises. It jumps after a restart or restore. */
  onRevision: (revision: Revision, isJump: boolean) => void = () => {};
  #isUpgraded: boolean;
  /** Another schema may have been renamed to ours. Nothing is read or committed until we know. */
  #mayBeRenamed = false;
  #identifying: Promise<string | undefined> | undefined;

  constructor(statements: Statements, s: string, installed: Installed) {
    const { isUpgraded, limits, logOid, missing } = installed;
    this.statements = statements;
    this.s = s;
    this.limits = limits;
    this.secret = new HintSecret(statements, s);
    this.logOid = logOid;
    this.hasRequests = !missing.includes("requests");
    this.#isUpgraded = isUpgraded;
  }

  /** Notes the revision in a column, and returns it. */
  note(column: Revision | string | null | undefined): Revision {
    const revision = Number(column);
    if (revision > this.seen) {
      // A jump starts from the revision that was restored, which may be below `seen`.
      const isJump = revision - this.seen >= JUMP_MIN / 2;
      if (isJump) this.secret.forget();
      this.onRevision(revision, isJump);
      this.seen = revision;
    }
    return revision;
  }

  /** Runs a reading function. A server that has not written a revision yet must do that first. */
  async read(request: SqlRequest): Promise<Row[]> {
    if (this.#mayBeRenamed) await this.requireOwnName();
    try {
      return await this.statements.rows(request);
    } catch (error) {
      if (sqlStateOf((error as Error).cause) !== RAISED.otherServer) throw error;
      await this.tend();
      return this.statements.rows(request);
    }
  }

  /** Calls a procedure, without the role's time limit; see `untimed` in `sql/writing.ts`. */
  async call(call: ProcedureCall): Promise<Row> {
    if (this.#mayBeRenamed) await this.requireOwnName();
    const { procedure, columns, values: given = [] } = call;
    const isUpgraded = this.#isUpgraded;
    // Each column is an argument too, whose value is ignored.
    const values = columns.length > 0 ? [...given, null] : given;
    const parameters = values
      .map((_, index) => call.computed?.[index]?.(`$${index + 1}`) ?? `$${index + 1}`)
      .join(", ");
    const others = ", null".repeat(Math.max(0, columns.length - 1));
    const textWith = (type: string) =>
      `call ${this.s}.${procedure}(${parameters}::${type}${others})`;
    // A direct connection has no time limit.
    const prepared = textWith("bigint");
    const text = isUpgraded ? textWith(`${this.s}.untimed`) : prepared;
    try {
      return await this.statements.row({ ...call, text, prepared, values, purpose: "write" });
    } catch (error) {
      if (!isUpgraded || sqlStateOf((error as Error).cause) !== UNKNOWN_TYPE) throw error;
      // A backup from before the upgrade was restored.
      this.#isUpgraded = false;
      return this.call(call);
    }
  }

  /**
   * After a commit that wrote nothing: resolves when the synchronous replicas have the revision at
   * which it was judged. An upgraded `commit` has waited for that already.
   */
  async awaitReplicas(revision: Revision): Promise<void> {
    if (this.#isUpgraded) return;
    const { s } = this;
    const text = `insert into ${s}.durable select ${s}.readable($1)
      from set_config('synchronous_commit', 'on', true)
      where current_setting('synchronous_standby_names') <> ''`;
    await this.statements
      .row({ text, values: [revision], columns: [], purpose: "write", isCommit: true })
      .catch((error: unknown) => {
        throw new StoreUnavailableError(messageOf(error), "unknown", error);
      });
  }

  /** Asks which server the store is on now; `undefined` if it does not answer. */
  identify(): Promise<string | undefined> {
    this.#identifying ??= this.tend()
      .then(({ server }) => server)
      .catch(() => undefined)
      .finally(() => {
        this.#identifying = undefined;
      });
    return this.#identifying;
  }

  /** Ends expired leases, and takes in some of the deposits of a range. */
  async tend(
    range: KeyRange = NOWHERE,
    asked: readonly string[] = [],
    tries: Pick<SqlRequest, "isOnce" | "budgetMs"> = {},
  ): Promise<Tended> {
    const [revision, more, open, server, expiry] = await this.call({
      procedure: "tend",
      columns: ["integer", "boolean", "integers", "text", "integer?"],
      values: [Buffer.from(range.start), Buffer.from(range.end), `{${asked.join()}}`],
      ...tries,
    });
    if (this.server !== "" && this.server !== server) {
      this.secret.forget();
      await this.requireOwnName();
    }
    this.server = String(server);
    this.note(revision);
    const expiryMs = Number(expiry ?? Number.POSITIVE_INFINITY);
    return { more: more === "t", open: membersIn(open), server: this.server, expiryMs };
  }

  /** Rejects if the functions of the schema name another one. */
  async requireOwnName(): Promise<void> {
    this.#mayBeRenamed = true;
    const schema = this.s.slice(1, -1);
    const text = `select ${formerNameSql(schema)}`;
    const [formerName] = await this.statements.row({ text, columns: ["text?"] });
    // Workers wait this out; a final error would fail their tasks.
    if (formerName) throw new StoreUnavailableError(renamedText(schema, formerName), "no");
    this.#mayBeRenamed = false;
  }
}

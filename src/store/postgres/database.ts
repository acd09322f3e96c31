/**
 * The layer of the PostgreSQL driver through which the store's SQL functions and procedures are
 * called. Besides running them, it watches their answers for signs of a failover or restore.
 *
 * Normally an answer comes from the known server, and only raises `seen`, the highest revision so
 * far. If it names another server, or its revision has gone back or jumped far ahead, the caller
 * waits for a *proof*: a check that the server still has `seen`. If writes were lost, the current
 * *epoch* ends, which stops the workers that relied on them (`../epochs.ts`).
 *
 * The procedure `tend` does the housekeeping: it ends expired leases, and moves *deposits* into the
 * store. These are writes that users have left in the table `inbox` in their own transactions. A
 * *request* is a deposit that describes an operation, such as a cancel (`../inbox.ts`).
 */
import { messageOf } from "../../base/errors.ts";
import { DriverEpochs } from "../epochs.ts";
import type { AllLimits } from "../limits.ts";
import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { StoreUnavailableError } from "../store-errors.ts";
import type { Shape } from "./answer.ts";
import { Continuity } from "./continuity.ts";
import type { Parameter, Row } from "./execution.ts";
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

/** The SQLSTATE `undefined_object`. Here it means that the schema lacks the type `untimed`. */
const UNKNOWN_TYPE = "42704";

/** A way to call a procedure that writes. Its last parameter or first column must be a `bigint`. */
export interface Procedure extends Shape {
  readonly name: "commit" | "tend" | "revoke";
  readonly parameters: number;
  readonly isCommit?: boolean;
  /**
   * By argument index: a function that wraps the placeholder (such as `$3`) in an SQL expression.
   * `s` is the quoted schema.
   */
  readonly computed?: Readonly<Record<number, (parameter: string, s: string) => string>>;
}

const TEND: Procedure = {
  name: "tend",
  parameters: 3,
  columns: ["integer", "boolean", "integers", "text", "integer?"],
};

type Tries = Pick<SqlRequest, "isOnce" | "budgetMs">;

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

/**
 * Calls the SQL functions of a store, and tracks the server and the highest revision in their
 * answers. If the server may have been replaced, as in a failover, the answer waits for a *proof*
 * that no writes were lost (`continuity.ts`).
 */
export class Database {
  readonly statements: Statements;
  /** The quoted name of the schema. */
  readonly s: string;
  readonly limits: AllLimits;
  /** The secret for hints, the notifications that tell watches which keys a commit has changed. */
  readonly secret: HintSecret;
  readonly epochs: DriverEpochs = new DriverEpochs(() => this.tend(), { hasUniqueRevisions: true });
  readonly continuity: Continuity;
  /** The id of the table `log`, which a restart and a failover keep. */
  readonly logOid: number;
  /** Whether the schema has the table and functions for requests. */
  readonly hasRequests: boolean;
  /** Whether it is known that a transaction has ever left a request. */
  hasHadRequests = false;
  /** The server that was proven last; see `continuity.ts`. */
  server = "";
  /** The highest revision in any answer of that server. */
  seen: Revision = 0;
  /** Called before `seen` rises. */
  onRevision: (revision: Revision) => void = () => {};
  /** Called when another server has been proven. */
  onServer: () => void = () => {};
  readonly #isReader: boolean;
  readonly #texts = new Map<Procedure, CallTexts>();
  /** Whether the schema's functions have the type `untimed`, which lifts the time limit. */
  #isUpgraded: boolean;
  /** Another schema may have been renamed to ours. Nothing is read or committed until we know. */
  #mayBeRenamed = false;
  #identifying: Promise<string | undefined> | undefined;
  #proving: Promise<void> | undefined;

  constructor(statements: Statements, s: string, installed: Installed, isReader = false) {
    const { isUpgraded, limits, logOid, missing } = installed;
    this.statements = statements;
    this.s = s;
    this.limits = limits;
    this.secret = new HintSecret(statements, s);
    this.continuity = new Continuity(statements, s);
    this.logOid = logOid;
    this.hasRequests = !missing.includes("requests");
    this.#isUpgraded = isUpgraded;
    this.#isReader = isReader;
  }

  /** Notes a revision of the proven server. */
  note(revision: Revision): void {
    if (revision <= this.seen) return;
    this.onRevision(revision);
    this.seen = revision;
  }

  /**
   * Whether a revision is so far ahead that it may come from a new server. A new server adds at
   * least `JUMP_MIN` to the revision that it was restored to. That revision may be below `seen`, so
   * half the distance is enough.
   */
  isJump(revision: Revision): boolean {
    return revision - this.seen >= JUMP_MIN / 2;
  }

  /**
   * Checks the newest revision in an answer. `before` is the value of `seen` when the request was
   * sent. Normally this notes the revision and returns `undefined`. If the answer may come from
   * another server, it returns a proof, which must be awaited before the answer is used.
   *
   * @throws StoreError
   */
  admit(revision: Revision, before: Revision): Promise<void> | undefined {
    if (revision < before || this.isJump(revision)) return this.#prove();
    this.note(revision);
    return undefined;
  }

  /** For a late answer of a former server: checks that the current one has its revision. */
  async admitLate(server: string, revision: Revision): Promise<void> {
    const proof = await this.continuity.prove(server, revision);
    this.epochs.settle(proof.verdict, proof.revision);
  }

  /**
   * Runs an SQL function that only reads. A new server refuses reads until it has written its first
   * revision, so in that case `tend` makes it write one, and the read is repeated.
   */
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
  async call(procedure: Procedure, given: Parameter[], tries?: Tries): Promise<Row> {
    if (this.#mayBeRenamed) await this.requireOwnName();
    const { columns, isCommit = false } = procedure;
    const isUpgraded = this.#isUpgraded;
    const { timed, untimed } = this.#textsOf(procedure);
    const request: SqlRequest = {
      text: isUpgraded ? untimed : timed,
      // A direct connection has no time limit.
      prepared: timed,
      values: columns.length > 0 ? [...given, null] : given,
      columns,
      purpose: "write",
      isCommit,
    };
    try {
      return (await this.statements.rows(tries ? { ...request, ...tries } : request))[0] ?? [];
    } catch (error) {
      if (!isUpgraded || sqlStateOf((error as Error).cause) !== UNKNOWN_TYPE) throw error;
      // A backup from before the upgrade was restored.
      this.#isUpgraded = false;
      return this.call(procedure, given, tries);
    }
  }

  #textsOf(procedure: Procedure): CallTexts {
    const known = this.#texts.get(procedure);
    if (known) return known;
    const texts = callTexts(this.s, procedure);
    this.#texts.set(procedure, texts);
    return texts;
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

  /** Ends expired leases, and takes in some of the deposits of a range. A reader does neither. */
  async tend(
    range: KeyRange = NOWHERE,
    transactions: readonly string[] = [],
    tries: Tries = {},
  ): Promise<Tended> {
    const before = this.seen;
    const values = [Buffer.from(range.start), Buffer.from(range.end), `{${transactions.join()}}`];
    const row = await (this.#isReader ? this.#tendReadOnly(tries) : this.call(TEND, values, tries));
    const [revision, more, open, server, expiry] = row;
    if (this.server === "") this.server = String(server);
    if (this.server !== server || Number(revision) < before) await this.#prove();
    else this.note(Number(revision));
    const expiryMs = Number(expiry ?? Number.POSITIVE_INFINITY);
    return { more: more === "t", open: membersIn(open), server: String(server), expiryMs };
  }

  /** The answer of `tend` for a role that may only read. */
  async #tendReadOnly(tries: Tries): Promise<Row> {
    const text = `select ${this.s}.readable(null), false, '{}', ${this.s}.server(), null`;
    try {
      return await this.statements.row({ ...tries, text, columns: TEND.columns });
    } catch (error) {
      if (sqlStateOf((error as Error).cause) !== RAISED.otherServer) throw error;
      throw new StoreUnavailableError(
        "This PostgreSQL server is a replica, or no etask process has written to it since it " +
          "started. Use the address of the primary, and start a worker first.",
        "no",
      );
    }
  }

  async #prove(): Promise<void> {
    // A proof that is under way may have asked the former server. Its callers get its error.
    if (this.#proving) await this.#proving.catch(() => {});
    this.#proving ??= this.#proveNow().finally(() => {
      this.#proving = undefined;
    });
    return this.#proving;
  }

  async #proveNow(): Promise<void> {
    await this.requireOwnName();
    const { server: known, seen } = this;
    const proof = await this.continuity.prove(known, seen);
    const { verdict, server, revision } = proof;
    // A late answer of the former server has raised `seen` meanwhile, so prove that revision too.
    if (server !== known && verdict === "kept" && this.seen > seen) return this.#proveNow();
    if (server === known && verdict === "kept") return this.note(revision);
    this.server = server;
    this.seen = revision;
    this.statements.renewConnections();
    this.continuity.left(known, proof);
    this.secret.forget();
    this.epochs.settle(verdict, revision);
    this.onServer();
  }

  /**
   * Rejects if the schema was renamed, in which case its functions still refer to the old name.
   * Until this check has succeeded, every read and call repeats it.
   */
  async requireOwnName(): Promise<void> {
    this.#mayBeRenamed = true;
    const schema = this.s.slice(1, -1);
    const text = `select ${formerNameSql(schema)}`;
    const [formerName] = await this.statements.row({ text, columns: ["text?"] });
    // The error is "unavailable", which workers wait out. A final error would fail their tasks.
    if (formerName) throw new StoreUnavailableError(renamedText(schema, formerName), "no");
    this.#mayBeRenamed = false;
  }
}

/** The statement that calls a procedure, with and without the role's time limit. */
interface CallTexts {
  readonly timed: string;
  readonly untimed: string;
}

function callTexts(s: string, { name, parameters, columns, computed }: Procedure): CallTexts {
  // PostgreSQL needs an argument for each output column too, and ignores its value. The first is a
  // parameter, and the others are literal nulls. The cast of the last parameter selects the variant
  // with or without the time limit.
  const length = parameters + Math.min(1, columns.length);
  const list = Array.from({ length }, (_, index) => {
    const parameter = `$${index + 1}`;
    return computed?.[index]?.(parameter, s) ?? parameter;
  });
  const others = ", null".repeat(Math.max(0, columns.length - 1));
  const textWith = (type: string) => `call ${s}.${name}(${list.join(", ")}::${type}${others})`;
  return { timed: textWith("bigint"), untimed: textWith(`${s}.untimed`) };
}

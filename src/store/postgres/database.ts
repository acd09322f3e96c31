/**
 * Calls the store's SQL functions, and checks their answers for signs of a failover or restore.
 *
 * Normally an answer comes from the known server, and only raises `highestRevision`. If it names
 * another server, or its revision has gone back or jumped far ahead, the caller waits for a
 * *proof*: a check that the server still has that revision (`continuity.ts`). If writes were lost,
 * the current *epoch* ends, which stops the workers that relied on them (`../epochs.ts`).
 */
import { messageOf } from "../../base/errors.ts";
import { DriverEpochs } from "../epochs.ts";
import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { StoreUnavailableError } from "../store-errors.ts";
import { proveRevision } from "./continuity.ts";
import type { Parameter, Row } from "./execution.ts";
import { sqlStateOf } from "./failure.ts";
import { HintSecret } from "./hint-secret.ts";
import type { Installed } from "./install.ts";
import { type CallTexts, callTexts, type Procedure } from "./procedures.ts";
import { renamedText } from "./schema-warnings.ts";
import { RAISED } from "./sql/common.ts";
import { formerNameSql } from "./sql/install.ts";
import { JUMP_MIN } from "./sql/writing.ts";
import type { SqlRequest, Statements, TryLimits } from "./statements.ts";
import { StepRows } from "./step-rows.ts";
import { type PostgresLocation, quoted } from "./url.ts";
import { membersIn } from "./wire.ts";

const NO_KEYS: KeyRange = { start: "", end: "" };
/**
 * The SQLSTATE `undefined_object`. Here it means that the schema is too old to have `untimed`, our
 * SQL type whose use as a parameter switches `statement_timeout` off for that statement.
 */
const UNKNOWN_TYPE = "42704";

const TEND: Procedure = {
  name: "tend",
  parameters: 3,
  columns: ["integer", "boolean", "integers", "text", "integer?"],
};

/** The answer of {@link Database.maintain}. */
export interface TendResult {
  /** The inbox has further rows in the range. */
  readonly more: boolean;
  /** Those of the given transactions that had not ended before the inbox was read. */
  readonly open: readonly string[];
  readonly server: string;
  /** Time until the next lease expires, unless it is renewed. */
  readonly expiryMs: number;
}

/** The schema of one open store. */
export class Database {
  readonly statements: Statements;
  readonly location: PostgresLocation;
  readonly quotedSchema: string;
  readonly installed: Installed;
  readonly secret: HintSecret;
  readonly epochs: DriverEpochs = new DriverEpochs(() => this.maintain(), {
    hasUniqueRevisions: true,
  });
  readonly stepRows: StepRows = new StepRows();
  /** Whether it is known that a user's transaction has ever left a request (`../inbox.ts`). */
  hasHadRequests = false;
  /** The identity of the server that was proven last. It changes with every restart. */
  server = "";
  /** The highest revision in any answer of that server. */
  highestRevision: Revision = 0;
  /** Called before `highestRevision` rises. */
  onRevision: (revision: Revision) => void = () => {};
  onServerChange: () => void = () => {};
  readonly #callTexts = new Map<Procedure, CallTexts>();
  #hasUntimedType: boolean;
  /** Another schema may have been renamed to ours. Nothing is read or committed until we know. */
  #mayBeRenamed = false;
  #identifying: Promise<string | undefined> | undefined;
  #proving: Promise<void> | undefined;

  constructor(statements: Statements, location: PostgresLocation, installed: Installed) {
    this.statements = statements;
    this.location = location;
    this.quotedSchema = quoted(location.schema);
    this.installed = installed;
    this.secret = new HintSecret(statements, this.quotedSchema);
    this.#hasUntimedType = installed.hasUntimedType;
  }

  /** Notes a revision that certainly comes from the known server. */
  noteRevision(revision: Revision): void {
    if (revision <= this.highestRevision) return;
    this.onRevision(revision);
    this.highestRevision = revision;
  }

  /**
   * Whether a revision is so far ahead that it may come from a new server. Such a server adds at
   * least `JUMP_MIN` to its last revision, which may be below ours, so half the distance is enough.
   */
  isJump(revision: Revision): boolean {
    return revision - this.highestRevision >= JUMP_MIN / 2;
  }

  /**
   * Notes the newest revision of an answer. If that is below `minRevision` or has jumped, it starts
   * a proof instead, which the caller must await before it uses the answer. @throws StoreError
   */
  noteOrProve(revision: Revision, minRevision: Revision): Promise<void> | undefined {
    if (revision < minRevision || this.isJump(revision)) return this.#prove();
    this.noteRevision(revision);
    return undefined;
  }

  /** For a late answer of a former server: checks that the current one has its revision. */
  async proveLateAnswer(server: string, revision: Revision): Promise<void> {
    const proof = await proveRevision(this, server, revision);
    this.epochs.settle(proof.verdict, proof.revision);
  }

  /** Runs an SQL function that only reads. */
  async read(request: SqlRequest): Promise<Row[]> {
    if (this.#mayBeRenamed) await this.requireOwnName();
    try {
      return await this.statements.rows(request);
    } catch (error) {
      if (sqlStateOf((error as Error).cause) !== RAISED.otherServer) throw error;
      // A new server refuses reads until it has written its first revision, which this makes it do.
      await this.maintain();
      return this.statements.rows(request);
    }
  }

  /** Calls a procedure without the role's timeout, which could cut a wait for replicas short. */
  async call(procedure: Procedure, values: Parameter[], tries?: TryLimits): Promise<Row> {
    if (this.#mayBeRenamed) await this.requireOwnName();
    const { columns, isCommit = false } = procedure;
    const usesUntimed = this.#hasUntimedType;
    let texts = this.#callTexts.get(procedure);
    if (!texts) {
      texts = callTexts(this.quotedSchema, procedure);
      this.#callTexts.set(procedure, texts);
    }
    const request: SqlRequest = {
      text: usesUntimed ? texts.untimed : texts.timed,
      // Only a connection without a pooler prepares, and its session has no timeout anyway.
      prepared: texts.timed,
      values: columns.length > 0 ? [...values, null] : values,
      columns,
      purpose: "write",
      isCommit,
    };
    try {
      return (await this.statements.rows(tries ? { ...request, ...tries } : request))[0] ?? [];
    } catch (error) {
      if (!usesUntimed || sqlStateOf((error as Error).cause) !== UNKNOWN_TYPE) throw error;
      // A backup from before the schema got that type was restored, so call without it.
      this.#hasUntimedType = false;
      return this.call(procedure, values, tries);
    }
  }

  /**
   * After a commit that wrote nothing: resolves when the synchronous replicas have the revision at
   * which its guards were checked. A schema with the type `untimed` has waited for that already.
   */
  async awaitReplicas(revision: Revision): Promise<void> {
    if (this.#hasUntimedType) return;
    const s = this.quotedSchema;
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
  identifyServer(): Promise<string | undefined> {
    this.#identifying ??= this.maintain()
      .then(({ server }) => server)
      .catch(() => undefined)
      .finally(() => {
        this.#identifying = undefined;
      });
    return this.#identifying;
  }

  /**
   * Ends expired leases, moves some of the writes that users' transactions have left for `range`
   * from the inbox to their keys, and makes all revisions durable. With `isReader`, it only reads.
   */
  async maintain(
    range: KeyRange = NO_KEYS,
    transactions: readonly string[] = [],
    tries: TryLimits = {},
  ): Promise<TendResult> {
    const minRevision = this.highestRevision;
    const values = [Buffer.from(range.start), Buffer.from(range.end), `{${transactions.join()}}`];
    const { isReader } = this.installed;
    const row = await (isReader ? this.#tendReadOnly(tries) : this.call(TEND, values, tries));
    const [revision, more, open, server, expiry] = row;
    if (this.server === "") this.server = String(server);
    if (this.server !== server || Number(revision) < minRevision) await this.#prove();
    else this.noteRevision(Number(revision));
    const expiryMs = Number(expiry ?? Number.POSITIVE_INFINITY);
    return { more: more === "t", open: membersIn(open), server: String(server), expiryMs };
  }

  async #tendReadOnly(tries: TryLimits): Promise<Row> {
    const s = this.quotedSchema;
    const text = `select ${s}.readable(null), false, '{}', ${s}.server(), null`;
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

  /** Callers share a proof, but not one that began earlier: it may have asked the former server. */
  async #prove(): Promise<void> {
    if (this.#proving) await this.#proving.catch(() => {});
    this.#proving ??= this.#proveNow().finally(() => {
      this.#proving = undefined;
    });
    return this.#proving;
  }

  async #proveNow(): Promise<void> {
    await this.requireOwnName();
    const { server: formerServer, highestRevision: provenRevision } = this;
    const { verdict, server, revision } = await proveRevision(this, formerServer, provenRevision);
    if (verdict === "kept") {
      if (server === formerServer) return this.noteRevision(revision);
      // A late answer of the former server has arrived meanwhile, so prove its revision too.
      if (this.highestRevision > provenRevision) return this.#proveNow();
    }
    this.server = server;
    this.highestRevision = revision;
    this.statements.renewConnections();
    this.stepRows.leaveServer(formerServer, server, verdict);
    this.secret.forget();
    this.epochs.settle(verdict, revision);
    this.onServerChange();
  }

  /**
   * Rejects if the schema was renamed, in which case its functions still refer to the old name.
   * Until this check has succeeded, every read and call repeats it.
   */
  async requireOwnName(): Promise<void> {
    this.#mayBeRenamed = true;
    const { schema } = this.location;
    const text = `select ${formerNameSql(schema)}`;
    const [formerName] = await this.statements.row({ text, columns: ["text?"] });
    // The error is "unavailable", which workers wait out. A final error would fail their tasks.
    if (formerName) throw new StoreUnavailableError(renamedText(schema, formerName), "no");
    this.#mayBeRenamed = false;
  }
}

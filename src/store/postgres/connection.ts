/**
 * Wraps one `pg` client for the PostgreSQL driver, and loads the optional package `pg`.
 *
 * A connection is either *direct*, or goes through a *pooler* such as PgBouncer, which may run each
 * statement on another *backend* (server process). `open` tells them apart by comparing the process
 * id announced at login with `pg_backend_pid()`. A direct connection gets our session settings and
 * uses prepared statements. A pooled one sends plain statements and changes no setting of the
 * session. If a connection that seemed direct turns out to be pooled, it switches over and tries to
 * undo its settings.
 */
import { createHash } from "node:crypto";
import type * as Pg from "pg";
import { CallerContext, onBehalfOf, type WaitingCaller } from "../../base/events/caller-context.ts";
import { outside } from "../../base/events/outside.ts";
import { library, packageRequire } from "../../base/package-folder.ts";
import type { Clock } from "../../base/time/clock.ts";
import { limitSilence } from "../../base/time/silence.ts";
import { unlessThrows } from "../../base/unless-throws.ts";
import { isOlderVersion } from "../../base/version.ts";
import { StoreRefusedError } from "../store-errors.ts";
import { Execution, type Parameter, type PreparedStatement, type Row } from "./execution.ts";
import { sqlStateOf } from "./failure.ts";
import { SESSION_SETTINGS } from "./sql/common.ts";

/** A connection that is silent for this long during a statement may be dead. */
export const OVERDUE_MS = 3_000;
/** Longest wait for the server to confirm that a connection has ended. */
const CLOSE_MS = 1_000;

/**
 * The settings of a session that is ours alone, whatever the role's are. Behind a pooler they would
 * reach other clients, so the SQL functions also set what they need, for their own transaction.
 */
const SETTINGS = JSON.stringify({
  ...SESSION_SETTINGS,
  // With a forced generic plan, `pg_stat_statements` would count only our first commit.
  plan_cache_mode: "auto",
  statement_timeout: "0",
  transaction_timeout: "0",
  idle_session_timeout: "0",
  client_min_messages: "warning",
  default_transaction_isolation: "read committed",
  // So that the server ends a backend whose connection was dropped silently.
  tcp_keepalives_idle: "30",
  tcp_keepalives_interval: "5",
});

/**
 * Makes the server drop a listener that has stopped reading, such as a suspended process. Otherwise
 * the server keeps all notifications until its queue is full and every commit fails. Other
 * connections do not get this setting, because a large answer may have to wait for a blocked event
 * loop. The server ignores it on a Unix socket.
 */
const DROP_IF_UNREAD = `select set_config('tcp_user_timeout', '20s', false)
  where pg_backend_pid() = $1::bigint`;

/** The time limits that `pg` applies or sends to the server. PgBouncer refuses the latter. */
const PG_TIMEOUTS = ["query", "statement", "lock", "idle_in_transaction_session"];

/**
 * Applies {@link SETTINGS} if the connection is direct, and returns a row for each. Behind a pooler
 * it does nothing, because a pooler announces a made-up process id as `backend`.
 */
const setIfDirectSql = (backend: number) => `select set_config(key, value, false) from (
    select * from json_each_text('${SETTINGS}')
    union all
    select 'synchronous_commit', 'on' where current_setting('synchronous_commit') <> 'remote_apply'
  ) wanted where pg_backend_pid() = ${Number(backend)} and current_setting(key, true) is not null`;

/** Undoes `setIfDirectSql`. It has rows only if the pooler has chosen the same backend again. */
const RESET_IF_SAME = `select set_config(key, null, false) from (
    select json_object_keys('${SETTINGS}') union all select 'synchronous_commit'
  ) wanted(key) where pg_backend_pid() = $1::bigint and current_setting(key, true) is not null`;
const RESET_TRIES = 1_000;

/**
 * The SQLSTATEs for a prepared statement that is missing, or exists already. They show that a
 * pooler has switched backends. Either way, nothing was executed.
 */
const OTHER_SESSION: readonly unknown[] = ["26000", "42P05"];

/**
 * `pg_stat_activity` shows only the first 1,024 bytes of a statement by default. So from this
 * length on, the tag goes before the statement instead of after it.
 */
const SHOWN_LENGTH = 900;

/** An SQL text with its parameters. */
export interface Statement {
  readonly text: string;
  readonly values?: Parameter[];
  /** For frequent statements: the text that a direct connection prepares, instead of `text`. */
  readonly prepared?: string | undefined;
}

/**
 * A query that shares a new connection's first round trip. It must neither fail nor write. It is
 * sent as `{setup} select count(set_config), {expression} from ({our settings})`.
 */
export interface StartupQuery {
  readonly setup: string;
  readonly expression: string;
  /** The value of the expression, which `open` stores here. */
  answer?: string | null | undefined;
}

/** `hasRun`: it has succeeded once, so the server has parsed it. */
type Prepared = PreparedStatement & { hasRun: boolean };

/** Everything stays text, whatever parsers the application has set for `pg`. */
const AS_TEXT = { getTypeParser: () => (text: string) => text } as Pg.CustomTypesConfig;

/** What `pg` has, although its types do not say so. */
type Client = Pg.Client & {
  readonly processID: number;
  readonly connectionParameters: Record<string, unknown>;
  binary: boolean;
  pipeline: boolean;
  ref(): void;
  unref(): void;
};

/** The lowest version in the range of the peer dependency. */
const PG_VERSION_MIN = "8.11.0";

let loadedPg: typeof Pg | undefined;

/** @throws StoreRefusedError (`STORE_REFUSED`) when `pg` is not installed, or too old. */
export function loadPg(): typeof Pg {
  if (loadedPg) return loadedPg;
  // Not imported, because bundlers would fail for all who have not installed it.
  const load = packageRequire();
  try {
    load.resolve("pg");
  } catch (cause) {
    const text =
      "A postgres: store needs the package pg, which is not installed. Run: npm install pg";
    throw new StoreRefusedError(text, { cause });
  }
  const version = pgVersion();
  if (version && isOlderVersion(version, PG_VERSION_MIN)) {
    throw new StoreRefusedError(
      `A postgres: store needs version ${PG_VERSION_MIN} or newer of the package pg, but ` +
        `${version} is installed. Run: npm install pg@8`,
    );
  }
  loadedPg = library("pg") as typeof Pg;
  return loadedPg;
}

/** `undefined` if `pg` does not export its manifest. Versions that are too old all do. */
function pgVersion(): string | undefined {
  return unlessThrows(() => Object(library("pg/package.json")).version);
}

/**
 * One connection, which runs one statement at a time and keeps the process alive only meanwhile.
 * Its methods throw what `pg` throws.
 *
 * Behind a pooler, other clients inherit the `etask.*` settings in which our SQL functions cache
 * what they have learned. That is harmless, because those values are true for any client.
 */
export class Connection {
  isOpen = false;
  /** Whether the other end is the server itself. A pooler may pass for it at first, by chance. */
  isDirect = false;
  /** When the last bytes arrived, on the monotonic clock. */
  heardAt = 0;
  /** Whether the last statement committed although its wait for replicas was cancelled. */
  skippedReplicas = false;
  /** Whether the server has reported that it is read-only. A pooler may not pass that on. */
  isReadOnly = false;
  readonly #client: Client;
  readonly #clock: Clock;
  /** The prepared statements of this connection, by their text without the tag. */
  readonly #prepared = new Map<string, Prepared>();
  #rejectPendingCall: ((error: Error) => void) | undefined;
  /** Lists who waits for the login. It is dropped afterwards, so that no request is retained. */
  #callers: (() => readonly WaitingCaller[]) | undefined;
  #closed: Promise<void> | undefined;
  /** How many more statements first try to reset the settings left on a pooler's backend. */
  #resetTries = 0;

  /** `onEnd` is called when the open connection fails, or is ended by the server. */
  constructor(config: Pg.ClientConfig, clock: Clock, onEnd: () => void = () => {}) {
    const { password } = config;
    const client = new (loadPg().Client)({
      fallback_application_name: "etask",
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
      ...config,
      // `pg` calls the function from a listener of the socket, which has no async context.
      ...(typeof password === "function" && {
        password: (...login) => onBehalfOf(this.#callers?.() ?? [], () => password(...login)),
      }),
      connectionTimeoutMillis: 0,
      types: AS_TEXT,
    }) as Client;
    // A configuration cannot switch these off if `pg.defaults` has them.
    client.binary = false;
    client.pipeline = false;
    for (const name of PG_TIMEOUTS) client.connectionParameters[`${name}_timeout`] = 0;
    client.on("error", (error) => {
      if (!this.isOpen) return;
      void this.close(error);
      onEnd();
    });
    client.on("notice", ({ routine }) => {
      // Recognizes the warning about a cancelled wait for replicas by the server function that
      // raised it, because its message is translated and its code is that of any warning.
      this.skippedReplicas ||= routine === "SyncRepWaitForLSN";
    });
    client.connection.on("parameterStatus", ({ parameterName, parameterValue }) => {
      if (parameterName !== "default_transaction_read_only") return;
      this.isReadOnly = parameterValue === "on";
    });
    this.#client = client;
    this.#clock = clock;
  }

  /** The id of its server process, which is unknown behind a pooler. */
  get backend(): number | undefined {
    return this.isDirect ? this.#client.processID : undefined;
  }

  /**
   * Resolves when the server itself has answered. A pooler accepts logins even without one. A
   * password function runs in the async context of one of the `callers`, by default in this call's.
   */
  async open(
    startup?: StartupQuery,
    callers: () => readonly WaitingCaller[] = currentCaller(),
  ): Promise<void> {
    const client = this.#client;
    this.#callers = callers;
    try {
      await new Promise((resolve, reject) => {
        this.#rejectPendingCall = reject;
        // A socket keeps the async context in which it connects, and passes it to its listeners.
        outside(() => client.connect()).then(resolve, reject);
      });
      client.connection.stream.on("data", () => {
        this.heardAt = this.#clock.monotonic();
      });
      const { setup = "", expression = "null" } = startup ?? {};
      const apply = setIfDirectSql(client.processID);
      const text = `${setup} select count(set_config), ${expression} from (${apply}) settings`;
      const [[settingCount, answer] = []] = await this.run({ text });
      this.isDirect = Number(settingCount) > 0;
      if (startup) startup.answer = answer;
      this.isOpen = this.#closed === undefined;
    } catch (error) {
      void this.close();
      throw error;
    } finally {
      this.#callers = undefined;
    }
  }

  /** Like `open`, but closes the connection after `ms` of silence. */
  openWithin(ms: number): Promise<void> {
    return this.#within(ms, this.open());
  }

  /**
   * Runs a statement and returns its rows. A text without values may contain several statements,
   * and then the rows of the last are returned. `tag` is added as an SQL comment, by which
   * `probe.ts` finds the statement. It must be the same for all statements of a connection.
   */
  run(statement: Statement, tag?: string): Promise<Row[]> {
    if (!this.isDirect) return this.#runPooled(statement, tag);
    const { text, prepared, values } = statement;
    const sent = prepared === undefined ? tagged(text, tag) : this.#prepare(prepared, tag);
    return this.#send(sent, values).catch((error: unknown) => {
      if (!OTHER_SESSION.includes(sqlStateOf(error))) throw error;
      this.isDirect = false;
      this.#resetTries = RESET_TRIES;
      return this.#runPooled(statement, tag);
    });
  }

  async #runPooled({ text, values }: Statement, tag: string | undefined): Promise<Row[]> {
    if (this.#resetTries > 0) {
      const reset = await this.#send(RESET_IF_SAME, [this.#client.processID]);
      this.#resetTries = reset.length > 0 ? 0 : this.#resetTries - 1;
    }
    return this.#send(tagged(text, tag), values);
  }

  #send(statement: string | Prepared, values: Parameter[] = []): Promise<Row[]> {
    const client = this.#client;
    const prepared = typeof statement === "string" ? undefined : statement;
    this.skippedReplicas = false;
    return new Promise((resolve, reject) => {
      this.#rejectPendingCall = reject;
      client.ref();
      // Once the server has parsed a statement, `Execution` runs it more cheaply than `pg`.
      const query = prepared?.hasRun ? new Execution(prepared, values) : queryOf(statement, values);
      client.query(query as Pg.QueryArrayConfig, (error, result) => {
        this.#rejectPendingCall = undefined;
        client.unref();
        if (error) return reject(error);
        if (prepared) prepared.hasRun = true;
        resolve((Array.isArray(result) ? result.at(-1) : result).rows);
      });
    });
  }

  /** Like `run`, but closes the connection after `ms` of silence. */
  runWithin(statement: Statement, ms: number): Promise<Row[]> {
    return this.#within(ms, this.run(statement));
  }

  /** Calls `onNotify` with the payload and the sender of each notification of the channel. */
  async listen(
    channel: string,
    onNotify: (payload: string, backend: number) => void,
  ): Promise<void> {
    this.#client.on("notification", ({ payload = "", processId }) => onNotify(payload, processId));
    if (this.isDirect) {
      const statement = { text: DROP_IF_UNREAD, values: [this.#client.processID] };
      // A server may refuse the setting. If the connection has failed, so does the next statement.
      await this.runWithin(statement, OVERDUE_MS).catch(() => {});
    }
    await this.runWithin({ text: `listen ${this.#client.escapeIdentifier(channel)}` }, OVERDUE_MS);
  }

  /**
   * Fails the call under way with `reason`. Resolves when the server has closed its end, or after
   * {@link CLOSE_MS}. That wait does not keep the process alive.
   */
  close(reason: Error = new Error("the connection was closed")): Promise<void> {
    if (this.#closed) return this.#closed;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#clock.after(CLOSE_MS, resolve);
    this.#closed = promise.then(() => {
      cancel();
      this.#client.connection.stream.destroy();
    });
    this.isOpen = false;
    this.#client.end().then(resolve, resolve);
    this.#client.unref();
    // A server that is busy with a call would not confirm the end, so there is nothing to wait for.
    if (this.#rejectPendingCall) resolve();
    this.#rejectPendingCall?.(reason);
    return this.#closed;
  }

  /**
   * The prepared statement for a text. Its name is a hash of the text, so that on a pooler's shared
   * backend it can never refer to a different statement of another client.
   */
  #prepare(untagged: string, tag: string | undefined): Prepared {
    const cached = this.#prepared.get(untagged);
    if (cached) return cached;
    const text = tagged(untagged, tag);
    const name = `etask_${createHash("sha224").update(text).digest("hex")}`;
    const prepared = { name, text, hasRun: false };
    this.#prepared.set(untagged, prepared);
    return prepared;
  }

  #within<T>(ms: number, call: Promise<T>): Promise<T> {
    const onSilence = () => void this.close(new Error(`no answer within ${ms} ms`));
    return call.finally(limitSilence(this.#clock, { ms, heardAt: () => this.heardAt }, onSilence));
  }
}

function currentCaller(): () => readonly WaitingCaller[] {
  const context = new CallerContext();
  return () => [{ context }];
}

function queryOf(statement: string | Prepared, values: Parameter[]): Pg.QueryArrayConfig {
  const { name, text } = typeof statement === "string" ? { name: "", text: statement } : statement;
  // pg 8.11 applies the types of a client only to the first of several statements.
  return { name, text, values, rowMode: "array", types: AS_TEXT };
}

/** The text of a statement with its tag. After the semicolon, `pg_stat_statements` ignores it. */
function tagged(text: string, tag: string | undefined): string {
  if (tag === undefined) return text;
  const comment = `/* etask ${tag} */`;
  return text.length < SHOWN_LENGTH ? `${text}; ${comment}` : `${comment} ${text}`;
}

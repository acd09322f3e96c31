/**
 * Works around the ways in which database libraries misbehave when PostgreSQL ends the session of a
 * `ctx.transaction`, as in a restart or failover.
 * - `pg` emits an error, which ends the process unless something listens. Drizzle and Kysely don't.
 * - postgres.js 3 reconnects, and sends the rest of the transaction to the new session.
 * - MikroORM 7 leaks a pooled connection if its ROLLBACK fails, and Drizzle if its BEGIN fails.
 *
 * There is also the opposite problem. After a failover, a pool keeps its connections to the former
 * primary if that stays up, read-only. Few libraries can be told to drop a connection, but all drop
 * one whose session has ended. So `endReadOnlySession` ends it.
 */
import { EventEmitter } from "node:events";
import { messageOf } from "../../../base/errors.ts";
import { causesOf } from "../../../base/values/causes.ts";
import { hasSqlState, READ_ONLY } from "../../../store/postgres/failure.ts";
import type { CallerTransaction } from "../../../store/postgres/transaction.ts";

interface KyselyConnection {
  executeQuery(query: { readonly sql: unknown }, ...rest: unknown[]): Promise<unknown>;
}

interface PgPool {
  connect(...args: unknown[]): Promise<{ release(isBroken: boolean): void }> | undefined;
}

/**
 * The members of postgres.js 3 that are used here. A "scope" is a transaction or a savepoint. Each
 * has its own `sql`, and all queries of that `sql` share one `handler`.
 */
interface ScopedSql {
  unsafe(text: string, values: [], options?: object): PromiseLike<unknown> & { handler: object };
  savepoint?(...args: unknown[]): unknown;
}
/** A connection of postgres.js 3. */
interface Connection {
  /** Differs for each transaction. */
  readonly reserved: unknown;
  execute(query: { readonly handler: object; reject(error: Error): void }): unknown;
}

/** Error codes that mean that the server is unreachable, or has ended the session, by cause. */
const SESSION_LOST_CODES = Object.values({
  shutdownOrStartup: ["57P01", "57P02", "57P03"],
  sessionTimeout: ["57P05", "25P03", "25P04"],
  tooManyConnections: ["53300"],
  pooler: ["08006", "08P01"],
  socket: ["ECONNREFUSED", "ECONNRESET", "EPIPE", "ETIMEDOUT", "EHOSTUNREACH"],
  dns: ["ENOTFOUND", "EAI_AGAIN"],
  postgresJs: ["CONNECTION_CLOSED", "CONNECT_TIMEOUT"],
  prisma: ["P1001", "P1002", "P1017"],
}).flat();
/** Messages with the same meaning, from errors that have no code. */
const SESSION_LOST_MESSAGES = [
  /Connection terminated unexpectedly|connection error and is not queryable/, // pg
  /query runner (was )?already released/i, // TypeORM
  /the server has closed its session/, // `endedError`
];
/** The server refuses a statement because an earlier one of the transaction has failed. */
export const IN_FAILED_TRANSACTION = "25P02";

/** Whether the server has made the transaction read-only, rather than its runner. */
export const IS_READ_ONLY_SESSION = `current_setting('transaction_read_only')::boolean
  and (pg_is_in_recovery() or current_setting('default_transaction_read_only')::boolean)`;
/** Ends the current session, as the login role, since only that is sure to be allowed to. */
const END_SESSION = `select case when set_config('role', 'none', true) = 'none'
  then pg_terminate_backend(pg_backend_pid()) end::text as answer`;

/** The pools, clients and connections that have been patched already. */
const patched = new WeakSet<object>();
/** By the handler of a scope: whether its transaction has lost the connection. */
const scopes = new WeakMap<object, () => boolean>();

/** Returns true only the first time that it is called with an object. */
const markPatched = (each: object) => !patched.has(each) && Boolean(patched.add(each));
const endedError = () =>
  new Error("The transaction has ended, or the server has closed its session.");

/** Whether the server is away or has ended the session. pg has no code for a closed socket. */
export function isSessionLost(error: unknown): boolean {
  const isClosed = (cause: object) =>
    SESSION_LOST_MESSAGES.some((text) => text.test(messageOf(cause)));
  return hasSqlState(error, ...SESSION_LOST_CODES) || [...causesOf(error)].some(isClosed);
}

/**
 * Whether the session of `sql` was lost when a step's function threw `error`. The error alone does
 * not tell: it may come from another connection, or may have replaced that of the driver.
 */
export async function hasLostSession(
  sql: Pick<CallerTransaction, "run">,
  error: unknown,
): Promise<boolean> {
  try {
    await sql.run("select '' as answer", []);
    return false;
  } catch (refusal) {
    if (hasSqlState(refusal, IN_FAILED_TRANSACTION)) return false;
    return isSessionLost(refusal) || isSessionLost(error);
  }
}

/** Ends the session, so that its pool connects anew. Returns the error for its transaction. */
export async function endReadOnlySession(sql: CallerTransaction): Promise<Error> {
  await sql.run(END_SESSION, []).catch(() => {});
  const message =
    "The database is read-only. After a failover, use the address of the primary. Otherwise " +
    "turn default_transaction_read_only off.";
  return Object.assign(new Error(message), { code: READ_ONLY });
}

/** Keeps errors of a `pg` pool or client from ending the process. Their statements still fail. */
export function ignorePgErrorEvents(poolOrClient: unknown): void {
  if (!(poolOrClient instanceof EventEmitter) || !markPatched(poolOrClient)) return;
  poolOrClient.on("error", () => {});
  const isPool = "totalCount" in poolOrClient;
  if (isPool) poolOrClient.on("acquire", ignorePgErrorEvents);
}

/**
 * Calls `open`, which synchronously asks `pool` for a client. If `open` rejects without having
 * released that client, it is released here. To see the client, `pool.connect` is replaced for the
 * duration of the synchronous call.
 */
export async function releaseOnFailure(
  pool: PgPool,
  open: () => PromiseLike<unknown>,
): Promise<unknown> {
  const { connect } = pool;
  const isOwn = Object.hasOwn(pool, "connect");
  let release: ((isBroken: boolean) => void) | undefined;
  pool.connect = (...args) =>
    connect.apply(pool, args)?.then((client) => {
      // pg makes this function for one use of the client, and it throws the second time.
      release ??= client.release;
      return client;
    });
  const opened = (async () => open())();
  if (isOwn) pool.connect = connect;
  else Reflect.deleteProperty(pool, "connect");
  return opened.catch((error) => {
    try {
      release?.(true);
    } catch {
      // It was released.
    }
    throw error;
  });
}

/** Applies the workaround for the library of a transaction. Call it before the first statement. */
export async function applyWorkarounds(transaction: unknown): Promise<void> {
  const tx = Object(transaction);
  // Drizzle wraps the client of its driver, and MikroORM 7 wraps Kysely.
  const client = Object(tx.session?.client ?? tx);
  const mikroOrmContext = tx.getTransactionContext?.();
  const kysely = mikroOrmContext ?? tx;
  const isPgClient = client.connectionParameters;
  if (isPgClient) return ignorePgErrorEvents(client);
  // `batch` came with version 4.
  const isPostgresJs3 = client.unsafe && client.file && !client.batch;
  if (isPostgresJs3) return await rejectAfterReconnect(client);
  const isKysely = kysely.selectFrom && kysely.getExecutor;
  if (!isKysely) return;
  await kysely.getExecutor().provideConnection(async (connection: KyselyConnection) => {
    if (connection.constructor.name !== "PostgresConnection" || !markPatched(connection)) return;
    if (mikroOrmContext) ignoreLostRollback(connection);
    await ignoreKyselyErrorEvents(connection);
  });
}

/** Makes a ROLLBACK succeed if the session has ended, since that has rolled back anyway. */
function ignoreLostRollback(kysely: KyselyConnection): void {
  const execute = kysely.executeQuery.bind(kysely);
  kysely.executeQuery = (query, ...rest) =>
    execute(query, ...rest).catch((error) => {
      if (query.sql === "rollback" && isSessionLost(error)) return { rows: [] };
      throw error;
    });
}

/**
 * Keeps the errors of Kysely's `pg` client from ending the process. Kysely keeps that client
 * private, so no listener can be added. But the client emits its errors from within events of its
 * connection, so they can be caught there.
 */
async function ignoreKyselyErrorEvents(kysely: KyselyConnection): Promise<void> {
  const sql = fakePgQuery();
  const query = { kind: "RawNode", sqlFragments: [sql.text], parameters: [] };
  const compiled = { sql, parameters: [], query, queryId: { queryId: "etask" } };
  // A pool that is not of pg may refuse the query.
  await kysely.executeQuery(compiled).catch(() => {});
}

/** A query that never reaches the server, and only patches the connection of a `pg` client. */
function fakePgQuery() {
  const text = "-- etask watches this session";
  // pg lets any query with a `submit` method send itself. If that returns an error, pg sends
  // nothing, and calls `handleError`.
  const submit = (connection: EventEmitter): Error => {
    catchClientErrors(connection);
    // pg-native instead waits for the event `_done` and the state `end`.
    queueMicrotask(() => query.emit("_done"));
    return new Error("Not a statement");
  };
  // pg replaces `callback` with one that stops the timer of `query_timeout`.
  const finish = { state: "end", callback() {}, handleError: (): void => query.callback() };
  const query = Object.assign(new EventEmitter(), { text, toString: () => text, submit }, finish);
  return query;
}

/** A client rethrows the error of its connection's event, and throws one of its own at `end`. */
function catchClientErrors(connection: EventEmitter): void {
  const emit = connection.emit.bind(connection);
  connection.emit = (event, ...args) => {
    try {
      return emit(event, ...args);
    } catch (error) {
      if (event === "end" || error === args[0]) return true;
      throw error;
    }
  };
}

/**
 * Patches the transaction's connection so that it rejects the transaction's statements, even its
 * ROLLBACK, once the connection is no longer reserved for it. A dummy query's `onexecute` option
 * gives access to the connection.
 */
async function rejectAfterReconnect(sql: ScopedSql): Promise<void> {
  const onexecute = (connection: Connection) => {
    const { reserved, execute } = connection;
    if (reserved) trackScope(sql, () => connection.reserved !== reserved);
    if (!markPatched(connection)) return true;
    connection.execute = (query) => {
      if (!scopes.get(query.handler)?.()) return execute(query);
      query.reject(endedError());
      return true;
    };
    return true;
  };
  await sql.unsafe("select", [], { onexecute });
}

/** Registers `isLost` for the queries of this scope, and of all savepoints in it. */
function trackScope(sql: ScopedSql, isLost: () => boolean): ScopedSql {
  // This query only reveals the scope's `handler`. It is not sent, because it is not awaited.
  scopes.set(sql.unsafe("", []).handler, isLost);
  const { savepoint } = sql;
  const tracking = (arg: unknown) =>
    typeof arg === "function" ? (inner: ScopedSql) => arg(trackScope(inner, isLost)) : arg;
  if (savepoint) {
    sql.savepoint = (...args) =>
      isLost() ? Promise.reject(endedError()) : savepoint(...args.map(tracking));
  }
  return sql;
}

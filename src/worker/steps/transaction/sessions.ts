/**
 * Works around the ways in which database libraries misbehave when PostgreSQL ends the session of a
 * `ctx.transaction`, as in a restart or failover.
 * - `pg` emits an error, which ends the process unless something listens. Drizzle and Kysely do not
 *   listen, so `guardPg` and `guardKysely` do.
 * - postgres.js 3 reconnects, and sends the rest of the transaction to the new session.
 *   `guardPostgresJs` rejects those statements.
 * - MikroORM 7 never returns a connection to the pool if its ROLLBACK fails (`forgiveRollback`),
 *   and Drizzle does not if its BEGIN fails (`releasing`).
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
  connect(...given: unknown[]): Promise<{ release(isBroken: boolean): void }> | undefined;
}

/**
 * The members of postgres.js 3 that are used here. A "scope" is a transaction or a savepoint. Each
 * has its own `sql`, and all queries of that `sql` share one `handler`.
 */
interface ScopedSql {
  unsafe(text: string, values: [], options?: object): PromiseLike<unknown> & { handler: object };
  savepoint?(...given: unknown[]): unknown;
}
/** A connection of postgres.js 3. */
interface Connection {
  /** Differs for each transaction. */
  readonly reserved: unknown;
  execute(query: { readonly handler: object; reject(error: Error): void }): unknown;
}

/** Error codes that mean that the server is unreachable, or has ended the session. */
const SESSION_LOST_CODES = [
  "57P01",
  "57P02",
  "57P03",
  "57P05",
  "25P03",
  "25P04",
  "53300", // PostgreSQL
  "08006",
  "08P01", // poolers
  "ECONNREFUSED",
  "ECONNRESET",
  "EPIPE",
  "ETIMEDOUT",
  "EHOSTUNREACH",
  "ENOTFOUND",
  "EAI_AGAIN",
  "CONNECTION_CLOSED",
  "CONNECT_TIMEOUT", // postgres.js
  "P1001",
  "P1002",
  "P1017", // Prisma
];
/** Messages with the same meaning, from errors that have no code. */
const SESSION_LOST_MESSAGES = [
  /Connection terminated unexpectedly|connection error and is not queryable/, // pg
  /query runner (was )?already released/i, // TypeORM
  /the server has closed its session/, // `ended`
];
/** The server refuses a statement because an earlier one of the transaction has failed. */
const IN_FAILED_TRANSACTION = "25P02";

/** Whether the server has made the transaction read-only, rather than its runner. */
export const IS_READ_ONLY_SESSION = `current_setting('transaction_read_only')::boolean
  and (pg_is_in_recovery() or current_setting('default_transaction_read_only')::boolean)`;
/**
 * Ends the own session. Switches to the login role first, since only that is sure to be allowed.
 */
const END_SESSION = `select case when set_config('role', 'none', true) = 'none'
  then pg_terminate_backend(pg_backend_pid()) end::text as answer`;

/** The pools, clients and connections that have been patched already. */
const guarded = new WeakSet<object>();
/** By the handler of a scope: whether its transaction has lost the connection. */
const scopes = new WeakMap<object, () => boolean>();

/** Returns true only the first time that it is called with an object. */
const markGuarded = (each: object) => !guarded.has(each) && Boolean(guarded.add(each));
const ended = () => new Error("The transaction has ended, or the server has closed its session.");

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
export function guardPg(given: unknown): void {
  if (!(given instanceof EventEmitter) || !markGuarded(given)) return;
  given.on("error", () => {});
  if ("totalCount" in given) given.on("acquire", guardPg);
}

/**
 * Calls `open`, which synchronously asks `pool` for a client. If `open` rejects without having
 * released that client, it is released here. To see the client, `pool.connect` is replaced for the
 * duration of the synchronous call.
 */
export async function releasing(pool: PgPool, open: () => PromiseLike<unknown>): Promise<unknown> {
  const { connect } = pool;
  const isOwn = Object.hasOwn(pool, "connect");
  let release: ((isBroken: boolean) => void) | undefined;
  pool.connect = (...given) =>
    connect.apply(pool, given)?.then((client) => {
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
export async function guardSession(given: unknown): Promise<void> {
  const tx = Object(given);
  // Drizzle has the client of its driver there.
  const client = Object(tx.session?.client ?? tx);
  const mikroOrmContext = tx.getTransactionContext?.();
  const kysely = mikroOrmContext ?? tx;
  if (client.connectionParameters) guardPg(client);
  // This is postgres.js 3: `batch` came with version 4.
  else if (client.unsafe && client.file && !client.batch) await guardPostgresJs(client);
  else if (kysely.selectFrom && kysely.getExecutor) {
    await kysely.getExecutor().provideConnection(async (connection: KyselyConnection) => {
      if (connection.constructor.name !== "PostgresConnection" || !markGuarded(connection)) return;
      if (mikroOrmContext) forgiveRollback(connection);
      await guardKysely(connection);
    });
  }
}

/** Makes a ROLLBACK succeed if the session has ended, since that has rolled back anyway. */
function forgiveRollback(kysely: KyselyConnection): void {
  const execute = kysely.executeQuery.bind(kysely);
  kysely.executeQuery = (query, ...rest) =>
    execute(query, ...rest).catch((error) => {
      if (query.sql === "rollback" && isSessionLost(error)) return { rows: [] };
      throw error;
    });
}

/**
 * Keeps the errors of Kysely's `pg` client from ending the process.
 *
 * Kysely keeps the client private, so no listener can be added. But `pg` passes the client's
 * connection to any query object that has a `submit` method. So a fake query is sent, which never
 * reaches the server. The client emits its errors from within events of that connection, so the
 * fake query wraps the connection's `emit` and catches them there.
 */
async function guardKysely(kysely: KyselyConnection): Promise<void> {
  const submit = (connection: EventEmitter): Error => {
    const emit = connection.emit.bind(connection);
    connection.emit = (event, ...given) => {
      try {
        return emit(event, ...given);
      } catch (error) {
        if (event === "end" || error === given[0]) return true;
        throw error;
      }
    };
    // pg-native waits for this event, and pg sends nothing after an error.
    queueMicrotask(() => sql.emit("_done"));
    return new Error("Not a statement");
  };
  const text = "-- etask watches this session";
  // pg replaces the callback with one that stops the timer of `query_timeout`.
  const ends = { state: "end", callback() {}, handleError: (): void => sql.callback() };
  const sql = Object.assign(new EventEmitter(), { text, toString: () => text, submit, ...ends });
  const query = { kind: "RawNode", sqlFragments: [text], parameters: [] };
  const compiled = { sql, parameters: [], query, queryId: { queryId: "etask" } };
  // A pool that is not of pg may refuse it.
  await kysely.executeQuery(compiled).catch(() => {});
}

/**
 * Patches the transaction's connection so that it rejects the transaction's statements, even its
 * ROLLBACK, once the connection is no longer reserved for it. A dummy query's `onexecute` option
 * gives access to the connection.
 */
async function guardPostgresJs(sql: ScopedSql): Promise<void> {
  const onexecute = (connection: Connection) => {
    const { reserved, execute } = connection;
    if (reserved) noteScope(sql, () => connection.reserved !== reserved);
    if (!markGuarded(connection)) return true;
    connection.execute = (query) => {
      if (!scopes.get(query.handler)?.()) return execute(query);
      query.reject(ended());
      return true;
    };
    return true;
  };
  await sql.unsafe("select", [], { onexecute });
}

/** Registers `isOver` for the queries of this scope, and of all savepoints within it. */
function noteScope(sql: ScopedSql, isOver: () => boolean): ScopedSql {
  // This query only reveals the scope's `handler`. It is not sent, because it is not awaited.
  scopes.set(sql.unsafe("", []).handler, isOver);
  const { savepoint } = sql;
  const noting = (given: unknown) =>
    typeof given === "function" ? (inner: ScopedSql) => given(noteScope(inner, isOver)) : given;
  if (savepoint) {
    sql.savepoint = (...given) =>
      isOver() ? Promise.reject(ended()) : savepoint(...given.map(noting));
  }
  return sql;
}

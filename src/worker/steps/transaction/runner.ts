/**
 * Opens the database transaction of `ctx.transaction(name, db, fn)`.
 *
 * The user's `db` may be a pool of `pg`, the object of a library such as Knex, Drizzle or Prisma,
 * or a function. `runnerOf` recognizes it by its methods, and returns a runner: a function that
 * calls its argument in a new transaction and commits. `transact` uses a runner without trusting
 * it, since user code may swallow errors, retry, or return too early.
 */
import { InvalidOptionsError } from "../../../base/errors.ts";
import { hasSqlState } from "../../../store/postgres/failure.ts";
import { requirePostgres, transactionOf } from "../../../store/postgres/transaction.ts";
import { type OwnSql, withOwnRole } from "./role.ts";
import { applyWorkarounds, ignorePgErrorEvents, releaseOnFailure } from "./sessions.ts";

/** Calls `work` in a new transaction. */
export type AnyTransactionRunner = (
  work: (tx: unknown) => Promise<unknown>,
) => PromiseLike<unknown>;

interface PooledClient extends Pick<NodeJS.EventEmitter, "on" | "off"> {
  query(sql: string): Promise<{ readonly command: string }>;
  release(destroys: boolean): void;
}

const USAGE = "as in (work) => db.transaction(work)";

const isPgPool = (db: { readonly totalCount?: unknown }) => typeof db.totalCount === "number";

/**
 * Returns the runner for the user's `db`. Only inspects `source`, because a trial call of the wrong
 * method may leave a transaction open.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it can open a transaction.
 */
export function runnerOf(source: unknown): AnyTransactionRunner {
  const db = Object(source);
  const has = (...names: string[]) => names.every((name) => typeof db[name] === "function");
  requirePostgres("db", db);
  const isTransaction =
    db.isTransaction === true || // Knex, Kysely
    typeof db.nestedIndex === "number" || // Drizzle
    db.queryRunner?.isTransactionActive || // TypeORM
    has("unsafe", "savepoint") || // postgres.js
    (has("$queryRawUnsafe") && !has("$connect")) || // Prisma
    (has("transactional", "getTransactionContext") && db.getTransactionContext()); // MikroORM
  if (isTransaction) throw wrongSource("an open transaction, which the step could not commit");
  // Drizzle has its driver in `$client`.
  const driver = db.$client ?? db;
  if (isPgPool(driver)) ignorePgErrorEvents(driver);
  // The order matters: several libraries have a `transaction`, and some are functions themselves.
  if (has("transactional", "fork")) return (work) => db.fork().transactional(work); // MikroORM
  if (has("selectFrom", "transaction")) return (work) => db.transaction().execute(work); // Kysely
  if (has("$transaction")) return (work) => db.$transaction(work); // Prisma
  if (has("transaction") && driver !== db && isPgPool(driver))
    return (work) => releaseOnFailure(driver, () => db.transaction(work)); // Drizzle on pg
  if (has("transaction")) return (work) => db.transaction(work); // Knex, TypeORM and others
  // An object that also has `commit` has a `begin` that takes no function.
  if (has("begin") && !has("commit")) return (work) => db.begin(work); // postgres.js
  if (typeof db === "function" && !has("unsafe")) return db; // The user's own runner
  if (isPgPool(db)) return async (work) => runOnPgClient(await db.connect(), work);
  if (db.em?.transactional) throw wrongSource("MikroORM itself: pass orm.em");
  throw wrongSource(db.connectionParameters ? "a client of pg" : `another ${typeof source}`);
}

/** The value is not shown, because it may hold a password. */
function wrongSource(got: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `db must be a pool of pg, the database object of a library, or a function ${USAGE}; got ${got}.`,
  );
}

/** Runs `work` in a transaction on a client of a `pg` pool, and releases the client. */
async function runOnPgClient(client: PooledClient, work: (tx: unknown) => Promise<unknown>) {
  let isBroken = false;
  const markBroken = () => {
    isBroken = true;
  };
  client.on("error", markBroken);
  try {
    await client.query("BEGIN");
    const receipt = await work(client);
    // PostgreSQL answers the COMMIT of a failed transaction with ROLLBACK, not with an error.
    return (await client.query("COMMIT")).command === "COMMIT" ? receipt : undefined;
  } catch (error) {
    await client.query("ROLLBACK").catch(markBroken);
    throw error;
  } finally {
    client.release(isBroken);
    client.off("error", markBroken);
  }
}

/** The error for a runner that breaks its contract. */
export function runnerMisused(what: string, cause?: unknown): InvalidOptionsError {
  const rule = `It must call work in a new transaction, commit, and return the result, ${USAGE}.`;
  const error = new InvalidOptionsError(`The runner of ctx.transaction ${what}. ${rule}`);
  return cause ? Object.assign(error, { cause }) : error;
}

/**
 * Runs `act` in a transaction, and throws what `act` throws even if the runner swallows it. `act`
 * gets `sql` for etask's own statements, and the library's `tx` for the user.
 *
 * `isConfirmed` says that the runner has returned the very object that its callback returned. If
 * not, it may have swallowed an error of the commit, so the caller must check the database.
 */
export async function transact<Out>(
  runner: AnyTransactionRunner,
  act: (sql: OwnSql, tx: unknown) => Promise<Out>,
): Promise<{ readonly value: Out; readonly isConfirmed: boolean }> {
  // How `act` has ended, if it has. A runner may retry, and its last call counts.
  let lastEnd = undefined as { readonly value: Out } | { readonly error: unknown } | undefined;
  let runnerResult: unknown;
  let hasRunnerEnded = false;
  try {
    runnerResult = await runner(async (tx) => {
      // The step may have failed by now, so a late call does nothing.
      if (hasRunnerEnded) return undefined;
      lastEnd = undefined;
      try {
        const sql = withOwnRole(transactionOf(tx));
        await applyWorkarounds(tx);
        // The `tx` in a `TransactionReceipt` lets TypeScript infer its type from a runner.
        const receipt = { tx, value: await act(sql, tx) };
        lastEnd = receipt;
        return receipt;
      } catch (error) {
        lastEnd = { error };
        throw error;
      }
    });
  } catch (error) {
    // The runner may have wrapped the error of `act`. The original is thrown below.
    if (!(lastEnd && "error" in lastEnd)) throw error;
  } finally {
    hasRunnerEnded = true;
  }
  if (!lastEnd) throw runnerMisused("has returned without awaiting work");
  if ("error" in lastEnd) throw lastEnd.error;
  return { value: lastEnd.value, isConfirmed: runnerResult === lastEnd };
}

/** Whether it is a serialization failure or a deadlock. Prisma has its own code for both. */
export function isSqlConflict(error: unknown): boolean {
  return hasSqlState(error, "40001", "40P01", "P2034");
}

/**
 * Adapts the option `tx`, a transaction of the user's SQL library, so that etask can run its own
 * statements in it. `transactionOf` finds the library in `LIBRARIES`, and returns a uniform {@link
 * CallerTransaction}.
 *
 * No library is imported: each is recognized by the methods of its objects, and tested with its
 * real code. The methods do not show whether a transaction is really open. The server checks that
 * when the statement runs; see `deposit` in `sql/inbox.ts`.
 */
import { InvalidOptionsError } from "../../base/errors.ts";

/** The caller's transaction, or what was given as one. */
export interface CallerTransaction {
  /**
   * Runs a statement that has each of `$1` to `$n` once, in order, and selects one text.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the library returns anything else.
   */
  run(sql: string, values: readonly string[]): Promise<string>;
  /** Runs a statement without parameters or rows. */
  execute(sql: string): Promise<unknown>;
  /**
   * True if a statement that is run now is certainly in a transaction. The server then skips its
   * own check, which takes a second statement.
   */
  isSurelyOpen(): boolean;
  /** The error to throw if the server finds that no transaction is open. */
  notOpen(): InvalidOptionsError;
}

type Method = (...args: unknown[]) => Promise<unknown>;

/** The fields that are used of any of the libraries. */
interface LibraryObject {
  readonly $queryRawUnsafe: Method;
  readonly executeQuery: Method;
  readonly raw: Method;
  readonly execute: Method;
  readonly unsafe: Method;
  readonly query: Method;
  readonly sequelize: { readonly query: Method };
  readonly readyForQuery?: boolean;
  readonly pipeline?: boolean;
  readonly getTransactionStatus?: () => string | null;
}

interface Library {
  /** The methods by which its objects are recognized. */
  readonly has: readonly string[];
  /** How to get a transaction of it. */
  readonly advice: string;
  /** Missing if such an object is never a transaction. */
  run?(tx: LibraryObject, sql: string, values: readonly string[]): Promise<unknown>;
}

const ADAPTER =
  "{ query: (sql, values) => rows }, whose query runs sql in your transaction, with values for " +
  "$1, $2, …, and resolves to the array of rows";
const SEQUELIZE = "With Sequelize, pass the argument of sequelize.transaction(async (tx) => …)";
const TYPEORM = "With TypeORM, pass the argument of dataSource.transaction(async (tx) => …)";

const OTHER_DATABASES = /mysql|mariadb|sqlite|libsql|mssql|sqlserver|oracle|mongo|singlestore/i;

const byQuery = (tx: LibraryObject, sql: string, values: readonly string[]) =>
  tx.query(sql, values);
const withQuestionMarks = (sql: string) => sql.replace(/\$\d+/g, "?");

/**
 * The first match counts. The last item is the user's own adapter, which only has `query`, so it
 * must follow all libraries that have `query` too.
 */
const LIBRARIES: readonly Library[] = [
  {
    has: ["$queryRawUnsafe"],
    advice: "With Prisma, pass the argument of prisma.$transaction(async (tx) => …)",
    run: (tx, sql, values) => tx.$queryRawUnsafe(sql, ...values),
  },
  {
    has: ["executeQuery", "selectFrom"],
    advice: "With Kysely, pass the argument of db.transaction().execute(async (tx) => …)",
    run: (tx, sql, parameters) => {
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return tx.executeQuery({ sql, parameters, query, queryId: { queryId: "etask" } });
    },
  },
  {
    has: ["execute", "getTransactionContext"],
    advice: "With MikroORM, pass the argument of em.transactional(async (tx) => …)",
    run: (tx, sql, values) => tx.execute(withQuestionMarks(sql), values),
  },
  {
    has: ["raw", "select"],
    advice: "With Knex, pass the argument of db.transaction(async (tx) => …)",
    run: (tx, sql, values) => tx.raw(withQuestionMarks(sql), values),
  },
  {
    has: ["execute", "select"],
    advice: "With Drizzle, pass the argument of db.transaction(async (tx) => …)",
    run: (tx, sql, params) => tx.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
  },
  {
    has: ["unsafe", "file"],
    advice: "With postgres.js, pass the argument of sql.begin(async (tx) => …)",
    run: (tx, sql, values) => tx.unsafe(sql, [...values]),
  },
  {
    has: ["afterCommit", "prepareEnvironment"],
    advice: SEQUELIZE,
    run: (transaction, sql, bind) => {
      // A search path would be sent as a second statement, which parameters do not allow.
      const options = { transaction, bind, type: "SELECT", supportsSearchPath: false };
      return transaction.sequelize.query(sql, options).catch((error) => {
        // The driver's error has the SQLSTATE, and Sequelize 6 does not give it as the cause.
        if (error?.parent) error.cause ??= error.parent;
        throw error;
      });
    },
  },
  { has: ["query", "getQueryInterface"], advice: SEQUELIZE },
  { has: ["query", "getRepository"], advice: TYPEORM, run: byQuery },
  { has: ["query", "startTransaction"], advice: TYPEORM, run: byQuery },
  {
    has: ["query", "connect", "end"],
    advice: 'With pg, pass a client, not a pool, after await client.query("BEGIN")',
    run: byQuery,
  },
  {
    has: ["query"],
    advice: "Make tx.query run its statement on the connection of your transaction",
    run: byQuery,
  },
];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `value` is of a library or an adapter. */
export function transactionOf(value: unknown): CallerTransaction {
  const tx = Object(value) as LibraryObject;
  requirePostgres("tx", tx);
  const isMethod = (name: string) => typeof Reflect.get(tx, name) === "function";
  const library = LIBRARIES.find(({ has }) => has.every(isMethod));
  if (!library) throw unrecognized(value);
  const { run, advice } = library;
  const notOpen = () =>
    new InvalidOptionsError(
      `tx must be an open transaction; no task was enqueued. ${advice}, and await delay() ` +
        "before the transaction ends.",
    );
  if (!run) throw notOpen();
  return {
    run: async (sql, values) => answerIn(await run(tx, sql, values)),
    execute: async (sql) => run(tx, sql, []),
    // Only a client of `pg` reports its status ("T": in a transaction). That is reliable only while
    // the client is idle and not pipelining; otherwise a ROLLBACK may be queued.
    isSurelyOpen: () =>
      run === byQuery &&
      tx.readyForQuery === true &&
      !tx.pipeline &&
      tx.getTransactionStatus?.() === "T",
    notOpen,
  };
}

/**
 * Checks the dialect that each library reports. An unknown dialect passes.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if `value` belongs to MySQL, SQLite or the like.
 */
export function requirePostgres(field: string, value: object): void {
  const db = Object(value);
  const names: unknown[] = [
    db.dialect?.constructor?.[Symbol.for("drizzle:entityKind")],
    db.client?.dialect, // Knex
    (db.sequelize ?? db).options?.dialect,
    (db.dataSource ?? db.connection ?? db).options?.type, // TypeORM
    db._activeProvider, // Prisma
    db.selectFrom && db.getExecutor?.().adapter?.constructor.name, // Kysely
    db.getTransactionContext && db.getPlatform?.().constructor.name, // MikroORM
    db.escapeId && db.format && "MySQL",
    (db.executeMultiple ?? db.loadExtension) && "SQLite",
  ];
  const [other] =
    OTHER_DATABASES.exec(names.filter((name) => typeof name === "string").join()) ?? [];
  if (other) throw new InvalidOptionsError(`${field} must be of PostgreSQL; got one of ${other}.`);
}

/** The value is not shown, because it may hold a password. */
function unrecognized(value: unknown): InvalidOptionsError {
  const rule =
    "tx must be a transaction of pg, postgres.js, Drizzle, Kysely, Knex, MikroORM, Prisma, " +
    "Sequelize or TypeORM";
  if (value instanceof Promise) return new InvalidOptionsError(`${rule}; got a promise: await it.`);
  if (value === null) return new InvalidOptionsError(`${rule}; got null.`);
  return new InvalidOptionsError(
    `${rule}; got another ${typeof value}. For any other library, pass the adapter ${ADAPTER}.`,
  );
}

/** Reads the column by position, because libraries can be set to rename columns. */
function answerIn(result: unknown): string {
  const rows: unknown = Array.isArray(result) ? result : Object(result).rows;
  if (!Array.isArray(rows)) throw malformed("no array of rows");
  if (rows.length !== 1) throw malformed(`${rows.length} rows`);
  const columns = typeof rows[0] === "object" ? Object.values(rows[0] ?? {}) : [];
  if (columns.length !== 1) throw malformed(`a row with ${columns.length} columns`);
  const [answer] = columns;
  if (typeof answer === "string") return answer;
  // In binary mode, a type parser may leave text as bytes.
  if (answer instanceof Uint8Array) return Buffer.from(answer).toString();
  throw malformed(answer === null ? "null" : `a column of type ${typeof answer}`);
}

function malformed(got: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `tx must return one row with one text column; got ${got}. Roll the transaction back, because ` +
      `it may contain the task. Pass the adapter ${ADAPTER}.`,
  );
}

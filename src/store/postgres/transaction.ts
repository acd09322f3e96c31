/**
 * Runs a statement in a transaction of the caller's library. None of them is imported: each is
 * recognized by a method, and tested with its real code. Whether the statement really runs in a
 * transaction is for the server to say; see `deposit` in `sql/writing.ts`.
 */
import { InvalidOptionsError } from "../../base/errors.ts";

/** The caller's transaction, or what was given as one. */
export interface CallerTransaction {
  /** Runs a statement; returns the column `answer` of its row. */
  run(sql: string, values: readonly string[]): Promise<unknown>;
  /** True if a statement that is run now is certainly in a transaction. That saves a statement. */
  isSurelyOpen(): boolean;
  /** The error if it turns out to be no open transaction. */
  notOpen(): InvalidOptionsError;
}

type Method = (...given: unknown[]) => Promise<unknown>;

/** The members that are used of any of the libraries. */
interface Foreign {
  readonly $queryRawUnsafe: Method;
  readonly executeQuery: Method;
  readonly raw: Method;
  readonly execute: Method;
  readonly query: Method;
  readonly readyForQuery?: boolean;
  readonly pipeline?: boolean;
  readonly getTransactionStatus?: () => string | null;
}

interface Library {
  /** The method by which its objects are recognized. */
  readonly has: keyof Foreign;
  /** How to get a transaction of it. */
  readonly advice: string;
  run(tx: Foreign, sql: string, values: readonly string[]): Promise<unknown>;
}

const LIBRARIES: readonly Library[] = [
  {
    has: "$queryRawUnsafe",
    advice: "With Prisma, pass the argument of prisma.$transaction(async (tx) => …)",
    run: (tx, sql, values) => tx.$queryRawUnsafe(sql, ...values),
  },
  {
    has: "executeQuery",
    advice: "With Kysely, pass the argument of db.transaction().execute(async (tx) => …)",
    run: (tx, sql, parameters) => {
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return tx.executeQuery({ sql, parameters, query, queryId: { queryId: "etask" } });
    },
  },
  {
    has: "raw",
    advice: "With Knex, pass the argument of db.transaction(async (tx) => …)",
    run: (tx, sql, values) => tx.raw(sql.replace(/\$\d/g, "?"), values),
  },
  {
    has: "execute",
    advice: "With Drizzle, pass the argument of db.transaction(async (tx) => …)",
    run: (tx, sql, params) => tx.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
  },
  {
    has: "query",
    advice: 'With pg, pass a client, not a pool, after await client.query("BEGIN")',
    run: (tx, sql, values) => tx.query(sql, values),
  },
];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `given` is of a known library. */
export function transactionOf(given: unknown): CallerTransaction {
  const tx = Object(given) as Foreign;
  const library = LIBRARIES.find(({ has }) => typeof tx[has] === "function");
  if (!library) {
    // The value is not shown, because it may hold a password.
    const kind = given instanceof Promise ? "a promise: await it" : `another ${typeof given}`;
    const got = given === null ? "null" : kind;
    throw new InvalidOptionsError(
      `tx must be a transaction of pg, Drizzle, Kysely, Knex or Prisma; got ${got}.`,
    );
  }
  return {
    async run(sql, values) {
      const result = await library.run(tx, sql, values);
      const rows = Array.isArray(result) ? result : (result as { readonly rows: unknown[] }).rows;
      return (rows[0] as { readonly answer: unknown }).answer;
    },
    // Only a client of pg tells, and only while no ROLLBACK can be ahead of the statement.
    isSurelyOpen: () =>
      library.has === "query" &&
      tx.readyForQuery === true &&
      !tx.pipeline &&
      tx.getTransactionStatus?.() === "T",
    notOpen: () =>
      new InvalidOptionsError(
        `tx must be an open transaction; no task was enqueued. ${library.advice}, and await ` +
          "delay() before the transaction ends.",
      ),
  };
}

/**
 * Runs a statement in a transaction of the caller's library. None of them is imported: each is
 * recognized by its methods, and tested with its real code.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/options.ts";

/** Runs a statement with the parameters `$1` and `$2`; returns the column `answer` of its row. */
export type InTransaction = (text: string, values: readonly string[]) => Promise<unknown>;

type Method = (...given: unknown[]) => Promise<unknown>;

/** The members that are used of any of the libraries. */
interface Foreign {
  readonly query: Method;
  readonly getTransactionStatus?: () => string | null;
  readonly totalCount?: number;
  readonly isTransaction?: boolean;
  readonly raw: Method;
  readonly executeQuery: Method;
  readonly execute: Method;
  readonly rollback?: unknown;
  readonly session?: { readonly client?: Foreign };
  readonly $queryRawUnsafe: Method;
  readonly $connect?: unknown;
}

interface Library {
  /** The method by which its objects are recognized. */
  readonly has: keyof Foreign;
  /** What to pass instead of an object that is not in a transaction. */
  readonly expected: string;
  isOpen(tx: Foreign): boolean | Promise<boolean>;
  run(tx: Foreign, sql: string, values: readonly string[]): Promise<unknown>;
}

const LIBRARIES: readonly Library[] = [
  {
    has: "$queryRawUnsafe",
    expected: "Prisma's client. Pass the argument of prisma.$transaction(async (tx) => …)",
    isOpen: (tx) => tx.$connect === undefined,
    run: (tx, sql, values) => tx.$queryRawUnsafe(sql, ...values),
  },
  {
    has: "executeQuery",
    expected: "Kysely's database. Pass the argument of db.transaction().execute(async (tx) => …)",
    isOpen: (tx) => tx.isTransaction === true,
    run: (tx, sql, parameters) => {
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return tx.executeQuery({ sql, parameters, query, queryId: { queryId: "etask" } });
    },
  },
  {
    has: "raw",
    expected: "Knex itself. Pass the argument of knex.transaction(async (tx) => …)",
    isOpen: (tx) => tx.isTransaction === true,
    run: (tx, sql, values) => tx.raw(sql.replace(/\$\d/g, "?"), values),
  },
  {
    has: "execute",
    expected:
      "Drizzle's database, or a transaction that has ended. Pass the argument of db.transaction(async (tx) => …)",
    // Its transactions go on working after their end, each statement for itself.
    isOpen: ({ rollback, session }) =>
      typeof rollback === "function" && session?.client?.getTransactionStatus?.() !== "I",
    run: (tx, sql, params) => tx.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
  },
  {
    has: "query",
    expected:
      'a pool or a client of pg without one. Pass a client after await client.query("BEGIN")',
    isOpen: isInPgTransaction,
    run: (tx, sql, values) => tx.query(sql, values),
  },
];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `tx` is an open transaction. */
export async function transactionOf(given: unknown): Promise<InTransaction> {
  const tx = Object(given) as Foreign;
  const library = LIBRARIES.find(({ has }) => typeof tx[has] === "function");
  if (!library) {
    const got = typeof given === "object" && given !== null ? "another object" : shown(given);
    throw new InvalidOptionsError(
      `tx must be a transaction of pg, Drizzle, Kysely, Knex or Prisma; got ${got}.`,
    );
  }
  // Outside of a transaction the statement would work, and no rollback would undo it.
  if (!(await library.isOpen(tx))) {
    throw new InvalidOptionsError(`tx must be an open transaction; got ${library.expected}.`);
  }
  return async (sql, values) => {
    const result = await library.run(tx, sql, values);
    const rows = Array.isArray(result) ? result : (result as { readonly rows: unknown[] }).rows;
    return (rows[0] as { readonly answer: unknown }).answer;
  };
}

async function isInPgTransaction(tx: Foreign): Promise<boolean> {
  if (tx.totalCount !== undefined) return false;
  if (tx.getTransactionStatus?.() === "T") return true;
  // Older versions do not tell, and BEGIN may still be queued. Only a transaction has savepoints.
  try {
    await tx.query("savepoint etask; release etask");
    return true;
  } catch (error) {
    if ((error as { readonly code?: unknown }).code === "25P01") return false;
    throw error;
  }
}

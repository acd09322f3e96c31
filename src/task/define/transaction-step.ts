/**
 * The types of `ctx.transaction`, a workflow step that runs in a transaction of the user's own
 * PostgreSQL database. They describe the database clients that the step accepts, by their shape,
 * and infer from the client the type `Tx` of its transaction object.
 */

/**
 * What `work` resolves to, and what a {@link TransactionRunner} must return after the commit.
 * Returning it lets TypeScript infer `Tx` from a function such as `(work) => db.transaction(work)`.
 */
export interface TransactionReceipt<Tx> {
  readonly tx: Tx;
}

/** Calls `work` in a new transaction, commits, and returns what `work` has returned. */
export type TransactionRunner<Tx> = (
  work: <Given>(tx: Given) => Promise<TransactionReceipt<Given>>,
) => PromiseLike<TransactionReceipt<Tx>>;

/**
 * What opens the transaction of a step. In order: a function, Drizzle, MikroORM, Prisma, or a pool
 * of pg.
 */
export type TransactionSource<Tx> =
  | TransactionRunner<Tx>
  | { transaction(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown> }
  | { transactional(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown> }
  | { $transaction(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown> }
  | {
      readonly totalCount: number;
      connect(use: (error: Error | undefined, client: Tx | undefined) => void): void;
    };

/** The types of `ctx.transaction`. */

/** What `work` resolves to. A runner returns it after the commit; it carries the type of `tx`. */
export interface TransactionReceipt<Tx> {
  readonly tx: Tx;
}

/** Calls `work` in a new transaction, commits, and returns what `work` has returned. */
export type TransactionRunner<Tx> = (
  work: <Given>(tx: Given) => Promise<TransactionReceipt<Given>>,
) => PromiseLike<TransactionReceipt<Tx>>;

/** What opens the transaction of a step: a runner, Drizzle, Prisma, MikroORM, or a pool of pg. */
export type TransactionSource<Tx> =
  | TransactionRunner<Tx>
  | { transaction(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown> }
  | { transactional(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown> }
  | { $transaction(work: (tx: Tx) => Promise<unknown>): PromiseLike<unknown> }
  | {
      readonly totalCount: number;
      connect(use: (error: Error | undefined, client: Tx | undefined) => void): void;
    };

import type { Entry, Revision } from "./store.ts";

/**
 * Writes that belong to a transaction of the caller's own database: they are made exactly once if
 * it commits, and never if it does not. Only a store that lives in that database has an inbox.
 *
 * The transaction only leaves a deposit, and the store takes it in afterwards. Nobody sees the time
 * in between: a guard on its key, and a read of that key or of the first of `others`, show the
 * outcome if they begin after the commit.
 */
export interface StoreInbox {
  /**
   * Adds deposits to the transaction. Returns a revision from before all of their writes.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `tx` is not an open transaction of the
   *   store's database. Other failures of the transaction are thrown as its library throws them.
   */
  put(tx: unknown, deposits: readonly Deposit[]): Promise<Revision>;

  /**
   * The deposit that this process has made for `key`, until its transaction is known to be over.
   */
  pending(key: string): PendingDeposit | undefined;
}

/** A new entry, and others that are written with it at one revision. */
export interface Deposit extends NewValue {
  readonly others: readonly NewValue[];
  /** If `key` exists by then, only `value` is written, and at this key. No other deposit has it. */
  readonly refusedKey: string;
}

/** A key with its value. */
export interface NewValue {
  readonly key: string;
  readonly value: Uint8Array;
}

/** A value as an entry, before it has a revision. */
export function unwritten({ key, value }: NewValue): Entry {
  return { key, value, createRevision: 0, modRevision: 0, version: 1 };
}

/** A deposit whose transaction may still be open. */
export interface PendingDeposit {
  readonly value: Uint8Array;
  /** Asks the database whether the transaction is open now. */
  isOpen(): Promise<boolean>;
  /** Resolves when the transaction has committed or rolled back, or the store is closed. */
  readonly ended: Promise<void>;
}

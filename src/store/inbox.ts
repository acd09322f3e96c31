import type { Entry, Revision } from "./entry.ts";

/**
 * Writes that belong to a transaction of the caller's own database: they are made exactly once if
 * it commits, and never if it does not. Only a store that lives in that database has an inbox.
 *
 * The transaction only inserts a {@link Deposit}, which the store applies later. The delay is not
 * observable: after the commit, guards on the deposit's key see the applied result, and so do reads
 * of that key or of the first key in `others`.
 */
export interface StoreInbox {
  /**
   * Reads `keys` in the transaction, and returns the existing or deposited entries that it sees.
   * Like `put`, it waits for no other connection, and throws the same errors.
   */
  read(tx: unknown, keys: readonly string[]): Promise<NewValue[]>;

  /**
   * Adds deposits to the transaction. Returns a revision from before all of their writes.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `tx` is not an open transaction of the
   *   store's database. Other failures of the transaction are thrown as its library throws them.
   */
  put(tx: unknown, deposits: readonly Deposit[]): Promise<Revision>;

  /**
   * This process's deposit for `key`, if its transaction may still be open. With `tx`, the last one
   * that was made with that object.
   */
  pending(key: string, tx?: unknown): PendingDeposit | undefined;

  /** Absent if the inbox cannot learn how a transaction ends, as in tests. */
  readonly requests?: StoreRequests | undefined;
}

/**
 * A request is a value that a process has to act on after the commit. To leave some, `put` deposits
 * whose keys are all `request/{subject}`. The store later writes each to
 * `request/{place}#{subject}`, in order and after the other deposits of its transaction. With a
 * subject, the store also writes `requested/{subject}#{place}`. A position (`place`) is
 * `{revision}.{number}.{transaction}`, and its value is JSON whose first `id` names its task.
 *
 * Once a transaction has left a request, an ordinary deposit would overtake it. So `read` finds
 * a value at `request/`, and `put` throws `FOLLOWS_REQUEST` for ordinary deposits. `read` also
 * finds that value if a committed request waits for one of the tasks whose specs it reads.
 */
export interface StoreRequests {
  /** Resolves when the requests that were committed before the call have their keys. */
  takeIn(): Promise<void>;

  /**
   * Whether the store is known to have had a request. Once it has had one, it refuses each part
   * with a guard on the key `request/`, and this is true when such a commit returns. It is also
   * true when a read of a task or its log returns.
   */
  readonly isUsed: boolean;

  /** Whether a request that was committed before the call is left. Updates `isUsed`. */
  isWaiting(): Promise<boolean>;

  /** The first waiting requests that match, in order, with or without keys. */
  search(filter: RequestFilter): Promise<FoundRequests>;

  /**
   * The first requests of the transactions that wait behind a large one, except for those in
   * `skipped`. Small transactions come first.
   */
  behindLarge(skipped: readonly string[]): Promise<readonly WaitingRequest[]>;

  /** Gives these requests their keys ahead of older ones, or takes in deposits that come first. */
  takeInAhead(requests: readonly WaitingRequest[]): Promise<void>;
}

/** Selects requests by the id of their task, or by its name and the key of its claim. */
export interface RequestFilter {
  readonly ids: readonly string[];
  readonly names: readonly string[];
  /** Keys as a request has them, or their digests as in a long key's stored form. */
  readonly texts: readonly string[];
  /** Also selects the earlier requests of each one's transaction, unless that makes a large one. */
  readonly before?: readonly Pick<WaitingRequest, "transaction" | "number">[];
}

/** The answer to a search. */
export interface FoundRequests extends ReadonlyArray<WaitingRequest> {
  /** More requests match, which come after these. */
  readonly isCut?: boolean;
  /** If any was found: the highest number of all waiting requests. */
  readonly newest?: string | undefined;
}

/** A request that has committed, and has not been carried out. */
export interface WaitingRequest {
  readonly number: string;
  readonly transaction: string;
  readonly value: Uint8Array;
  /** Its key and the revision of that, once it is taken in. */
  readonly stored: { readonly key: string; readonly revision: Revision } | undefined;
}

/** The start of the keys of requests. */
export const REQUEST_PREFIX = "request/";

/** The start of the keys that list requests by subject. */
export const REQUESTED_PREFIX = "requested/";

/** See {@link StoreRequests}. It never reaches a user. */
export const FOLLOWS_REQUEST: Error = new Error("The transaction has left a request.");

/** A new entry, and others that are written with it at one revision. */
export interface Deposit extends NewValue {
  readonly others: readonly NewValue[];
  /**
   * Where `value` is written instead if `key` already exists; `others` are then dropped. This key
   * is unique to the deposit, and determines the order in which deposits are applied.
   */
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

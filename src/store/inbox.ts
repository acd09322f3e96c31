/**
 * # Writing to the store in the user's own database transaction
 *
 * A user can pass their open database transaction as the option `tx`, for example to an enqueue.
 * The task must then exist only if that transaction commits. So the transaction does not write the
 * store's keys. It inserts a row into the table `inbox`, and after the commit the store *takes the
 * row in*: it moves the row's content to the keys. This file defines the interface to that inbox,
 * which only a store in the user's own database has.
 *
 * Each row is a *deposit*, of one of two sorts:
 *
 * - An ordinary deposit contains ready-made keys and values, as for a plain enqueue.
 * - A *request* is a deposit that describes an operation, such as a cancel. After it is taken in,
 *   an etask process must still carry it out.
 */
import type { Entry, Revision } from "./entry.ts";

/**
 * Deposits are applied exactly once if their transaction commits, and never otherwise. Their delay
 * cannot be observed: after the commit, guards on a deposit's `key` see the applied result, and so
 * do reads of that key or of the first key in `others`.
 */
export interface StoreInbox {
  /**
   * Reads `keys` in the transaction, and returns the existing or deposited entries that it sees. It
   * needs no other connection, and throws like `put`.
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

  /**
   * Resolves when the deposits that were committed before the call are taken in, so that a range
   * read sees them too. Absent if that needs no call.
   */
  takeIn?(): Promise<void>;

  /** Absent if the inbox cannot learn how a transaction ends, as in tests. */
  readonly requests?: StoreRequests | undefined;
}

/** An inbox for a wrapper of a store: it has the `own` methods, and passes on all the rest. */
export function inboxOver(below: StoreInbox, own: Partial<StoreInbox>): StoreInbox {
  return {
    requests: below.requests,
    read: (tx, keys) => below.read(tx, keys),
    put: (tx, deposits) => below.put(tx, deposits),
    pending: (key, tx) => below.pending(key, tx),
    takeIn: async () => below.takeIn?.(),
    ...own,
  };
}

/**
 * To leave requests, `put` deposits whose keys are all `request/{subject}`. The subject is the id
 * of the task to enqueue, or empty for a signal or cancel. The value is JSON, whose first `id`
 * names the task. The store takes requests in after the other deposits of their transaction, in
 * order:
 *
 * - It writes the value to `request/{position}#{subject}`.
 * - If there is a subject, it also writes the index key `requested/{subject}#{position}`.
 * - The position is `{revision}.{number}.{transaction}`.
 *
 * An ordinary deposit must not overtake an earlier request: if a transaction cancels task A and
 * then enqueues A, the cancel must come first. So after a request, `put` throws
 * `FOLLOWS_REQUEST` for an ordinary deposit in the same transaction.
 *
 * The bare key `request/` serves as a flag for this. `read` returns a value for it if the
 * transaction has left a request, or if a committed request waits for a task whose spec it reads.
 */
export interface StoreRequests {
  /** Resolves when the requests that were committed before the call are taken in. */
  takeIn(): Promise<void>;

  /**
   * Whether this process knows that the store has ever had a request. From its first request on, a
   * store fails every guard on the key `request/`, so a commit can use that guard to require that
   * there are no requests. The flag is up to date after such a commit, and after a read of a task
   * or its log.
   */
  readonly isUsed: boolean;

  /** Whether a request that was committed before the call still waits. Updates `isUsed`. */
  isWaiting(): Promise<boolean>;

  /** The first waiting requests that match, in order, whether or not they are taken in. */
  search(filter: RequestFilter): Promise<FoundRequests>;

  /**
   * Keeps one transaction with many requests from delaying all others. Returns the first requests
   * of the transactions that are queued behind a large one, small transactions first. `skipped`
   * lists transactions to leave out.
   */
  behindLarge(skipped: readonly string[]): Promise<readonly WaitingRequest[]>;

  /** Takes in these requests before older ones, but none while many ordinary deposits wait. */
  takeInAhead(requests: readonly WaitingRequest[]): Promise<void>;

  /**
   * What has been written so far under `prefix`, as far as the transaction sees it or this process
   * knows it. It needs no other connection, and throws like `put`.
   */
  momentIn(tx: unknown, prefix: string): Promise<Moment>;
}

/** Tells the writes before a point in a user's transaction from later ones. */
export interface Moment {
  /** The newest revision. */
  readonly asOf: Revision;
  /** The `refusedKey` of each deposit that was not taken in yet, and has one of `others` there. */
  readonly deposits: readonly string[];
}

/**
 * Selects requests by the id of their task, or by the task's name and the key of its *claim*: the
 * value that an option such as `unique` reserves for the task.
 */
export interface RequestFilter {
  readonly ids: readonly string[];
  readonly names: readonly string[];
  /** The keys of claims, such as that of `unique`: in full, or as the digest of a long one. */
  readonly texts: readonly string[];
  /**
   * Also selects what precedes each of these in its transaction, unless there are too many such
   * requests.
   */
  readonly before?: readonly Pick<WaitingRequest, "transaction" | "number">[];
}

/** The requests that a search has found. */
export interface FoundRequests extends ReadonlyArray<WaitingRequest> {
  /** More requests match, which come after these. */
  readonly isCut?: boolean;
  /** If any was found: the highest number of all waiting requests. */
  readonly newest?: string | undefined;
}

/** A request that has committed, and has not been carried out. */
export interface WaitingRequest {
  /** The request's sequence number in the inbox, as decimal text. */
  readonly number: string;
  /** The id of the database transaction that made the request. */
  readonly transaction: string;
  readonly value: Uint8Array;
  /** Its key, and the revision of that key. Absent until the request is taken in. */
  readonly stored: { readonly key: string; readonly revision: Revision } | undefined;
}

/** The start of the keys of requests. */
export const REQUEST_PREFIX = "request/";

/** The start of the keys that list requests by subject. */
export const REQUESTED_PREFIX = "requested/";

/** Internal: a deposit would overtake a request; see {@link StoreRequests}. */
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

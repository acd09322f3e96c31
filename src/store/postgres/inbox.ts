/**
 * The inbox of the PostgreSQL store, and the timer that empties it.
 *
 * A call with the option `tx` inserts a *deposit* into the table `inbox`, in the application's own
 * transaction. After that has committed, the store *takes the deposit in*: it moves the row to its
 * keys. This is done by the *tick*, a periodic call of the SQL procedure `tend`, which also ends
 * expired leases. A *request* is a deposit that a process must still carry out, such as a cancel.
 */
import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import { within } from "../../base/async/within.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import {
  type Deposit,
  type NewValue,
  type PendingDeposit,
  REQUEST_PREFIX,
  type StoreInbox,
} from "../inbox.ts";
import { prefixRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { StoreClosedError } from "../store-errors.ts";
import { OVERDUE_MS } from "./connection.ts";
import type { Database } from "./database.ts";
import { Deposits } from "./deposits.ts";
import { RequestIntake } from "./request-intake.ts";
import { TickStamps } from "./shared-ticks.ts";
import { TICK_MS } from "./sql/writing.ts";
import { transactionOf } from "./transaction.ts";

/** The interval of a process that ticks for others: a little shorter, so that it precedes them. */
const SHARED_TICK_MS = TICK_MS - 100;
/** Longest pause while a transaction with deposits is open, or after a failure. */
const SHORT_TICK_MS = 500;
/** The pause between a deposit and the next tick. It doubles while the transaction stays open. */
const SOON_MS = 10;
/** Deposits are inserted in batches; a batch ends once it has this many bytes. */
const STATEMENT_BYTES = 1_048_576;
const EVERYTHING = prefixRange("");
/** Most keys in one read, since each may have a megabyte. */
const READ_KEYS = 100;

/** A transaction of the application in which this process has made deposits. */
interface OpenTransaction {
  /** The run of the server that assigned its id. If that changes, the transaction has ended. */
  readonly server: string;
  /** The `tx` object that was passed with its first deposit. */
  readonly tx: unknown;
  readonly deposits: Map<string, Uint8Array>;
  readonly ended: Deferred<void>;
}

/** What the tick needs to know of its store. */
export interface TickOwner {
  /** Whether to tick regularly. While false, the process ticks only for its own deposits. */
  isTending(): boolean;
  /** Whether the process receives PostgreSQL's notifications. */
  isListening(): boolean;
}

/**
 * Makes deposits, and schedules the ticks.
 *
 * A process that uses the store ticks at least every two seconds, and when a lease is about to
 * expire; an idle one does not tick. A tick's answer also reveals revisions whose notification was
 * missed.
 *
 * The application's transaction sends no notification, because NOTIFY would make all commits of the
 * application wait for each other. Instead, the process that made a deposit ticks more often until
 * the transaction has ended. If that process dies, any other's tick takes the deposit in.
 *
 * Of the processes that receive notifications, only one makes the regular tick. It announces each
 * tick with a *stamp*, a signed number, and the others postpone theirs (`shared-ticks.ts`).
 */
export class TickingInbox implements StoreInbox {
  readonly requests: RequestIntake;
  readonly #database: Database;
  readonly #deposits: Deposits;
  readonly #clock: Clock;
  readonly #owner: TickOwner;
  readonly #stamps: TickStamps;
  /** The transactions with deposits that may still be open, by their PostgreSQL id. */
  readonly #open = new Map<string, OpenTransaction>();
  #pauseMs = TICK_MS;
  /** Cancels the timer of the next tick; `undefined` while a tick is running. */
  #cancelTick: CancelTimer | undefined;
  /** Whether the last tick left rows in the inbox. */
  #hasMore = false;
  #isClosed = false;

  constructor(database: Database, address: string, clock: Clock, owner: TickOwner) {
    this.#database = database;
    this.#deposits = new Deposits(database, address, clock);
    this.requests = new RequestIntake(database);
    this.#clock = clock;
    this.#owner = owner;
    this.#stamps = new TickStamps(database.secret, clock);
    this.#tickAfter(SHORT_TICK_MS);
  }

  /** Returns the entries and deposits at `keys` that the transaction `tx` sees. */
  async read(tx: unknown, keys: readonly string[]): Promise<NewValue[]> {
    if (this.#isClosed) throw new StoreClosedError();
    const transaction = transactionOf(tx);
    const found: NewValue[] = [];
    // Every statement reads `request/`, because its value depends on the other keys read with it.
    const requestKeys = keys.filter((key) => key === REQUEST_PREFIX);
    const others = keys.filter((key) => key !== REQUEST_PREFIX);
    for (let from = 0; from < Math.max(others.length, requestKeys.length); from += READ_KEYS) {
      const batch = [...others.slice(from, from + READ_KEYS), ...requestKeys];
      found.push(...(await this.#deposits.read(transaction, batch)));
    }
    return found;
  }

  /** Inserts the deposits in `tx`, and ticks soon. Returns a revision from before their writes. */
  async put(tx: unknown, deposits: readonly Deposit[]): Promise<Revision> {
    if (this.#isClosed) throw new StoreClosedError();
    let before: Revision | undefined;
    const transaction = transactionOf(tx);
    for (const batch of batchesOf(deposits)) {
      const isTicking = this.#open.size > 0;
      const { id, server, revision } = await this.#deposits.insert(transaction, batch, isTicking);
      before ??= revision;
      const open = this.#open.get(id) ?? {
        server,
        tx,
        deposits: new Map(),
        ended: createDeferred(),
      };
      this.#open.set(id, open);
      for (const { key, value } of batch) open.deposits.set(key, value);
    }
    // A tick that is already due soon is left alone, so that many deposits cannot postpone it.
    const isSlow = this.#pauseMs > 2 * SOON_MS;
    this.#pauseMs = SOON_MS;
    if (isSlow && this.#cancelTick) this.#tickAfter(SOON_MS);
    return before ?? this.#database.seen;
  }

  /**
   * This process's deposit for `key`, if its transaction may still be open. With `tx`, the last one
   * that was made with that object.
   */
  pending(key: string, tx?: unknown): PendingDeposit | undefined {
    const own = () => [...this.#open].filter(([, open]) => open.tx === tx).reverse();
    for (const [id, { deposits, ended }] of tx === undefined ? this.#open : own()) {
      const value = deposits.get(key);
      if (!value || this.#isClosed) continue;
      const isOpen = () => this.#tick(false).then(() => this.#open.has(id));
      return { value, isOpen, ended: ended.promise };
    }
    return undefined;
  }

  /** Postpones the regular tick, if the stamp shows that another process has just made it. */
  heardTick(stamp: string): void {
    if (!this.#stamps.accept(stamp) || !this.#cancelTick || this.#isClosed) return;
    if (this.#open.size > 0 || this.#hasMore || !this.#owner.isTending()) return;
    // Without ticks the idle connection would close, and the next task would wait for a login.
    this.#database.statements.keepConnected();
    this.#tickAfter(TICK_MS);
  }

  /**
   * Stops ticking. A last tick takes in this process's deposits that were committed just before, so
   * that they do not wait for another process.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTick?.();
    if (this.#open.size > 0) {
      await within(this.#tick(true), { ms: OVERDUE_MS, clock: this.#clock }).catch(() => {});
    }
    for (const { ended } of this.#open.values()) ended.resolve();
    this.#open.clear();
  }

  #tickAfter(ms: number): void {
    this.#cancelTick?.();
    this.#cancelTick = this.#clock.after(ms, async () => {
      this.#cancelTick = undefined;
      const nextMs = await this.#tickIfNeeded().catch(() => SHORT_TICK_MS);
      this.#pauseMs = this.#open.size > 0 ? Math.min(SHORT_TICK_MS, 2 * this.#pauseMs) : TICK_MS;
      if (!this.#isClosed) this.#tickAfter(Math.min(nextMs, this.#pauseMs));
    });
  }

  /**
   * Ticks unless the store is idle. Returns the longest allowed pause before the next tick, in ms.
   */
  async #tickIfNeeded(): Promise<number> {
    this.#stamps.advance();
    if (this.#open.size > 0 || this.#hasMore) return this.#tick(true);
    if (!this.#owner.isTending()) return TICK_MS;
    if (!this.#owner.isListening()) return this.#tick(true);
    const nextAt = this.#clock.monotonic() + SHARED_TICK_MS;
    const dueMs = await this.#tick(true, this.#stamps.current());
    return Math.min(dueMs, Math.max(SHORT_TICK_MS, nextAt - this.#clock.monotonic()));
  }

  /**
   * Ticks, and drops the transactions that have ended. Returns the ms until there is more to do.
   * `isOnce`: a failed statement is not retried.
   */
  async #tick(isOnce: boolean, stamp = ""): Promise<number> {
    const transactions = [...this.#open];
    const ids = transactions.map(([id]) => id);
    // The procedure has no parameter for the stamp, so it is appended to the end of the range.
    const range = { ...EVERYTHING, end: EVERYTHING.end + stamp };
    const { more, open, server, expiryMs } = await this.#database.tend(range, ids, { isOnce });
    this.#hasMore = more;
    const stillOpen = new Set(open);
    for (const [id, transaction] of transactions) {
      if (stillOpen.has(id) && transaction.server === server) continue;
      this.#open.delete(id);
      transaction.ended.resolve();
    }
    return more ? 0 : Math.max(0, expiryMs) + SOON_MS;
  }
}

function* batchesOf(deposits: readonly Deposit[]): Generator<readonly Deposit[], void> {
  let [from, bytes] = [0, 0];
  for (const [index, { value }] of deposits.entries()) {
    bytes += value.byteLength;
    if (bytes < STATEMENT_BYTES && index < deposits.length - 1) continue;
    yield deposits.slice(from, index + 1);
    [from, bytes] = [index + 1, 0];
  }
}

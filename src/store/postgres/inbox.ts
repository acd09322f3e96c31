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

/** A process that ticks for others is a little early, so that they skip their own tick. */
const SHARED_TICK_MS = TICK_MS - 100;
/** Longest pause while a transaction with deposits is open, or after a failure. */
const SHORT_TICK_MS = 500;
/** The first tick after a deposit; the pauses double while its transaction stays open. */
const SOON_MS = 10;
/** One statement takes no further deposit after this many bytes. */
const STATEMENT_BYTES = 1_048_576;
const EVERYTHING = prefixRange("");
/** Most keys in one read, since each may have a megabyte. */
const READ_KEYS = 100;

/** A transaction with deposits of this process. */
interface OpenTransaction {
  /** The server that gave it its id. After a restart, no such transaction is open any more. */
  readonly server: string;
  /** The object that its first deposit came with. */
  readonly tx: unknown;
  readonly deposits: Map<string, Uint8Array>;
  readonly ended: Deferred<void>;
}

/** What the tick needs to know of its store. */
export interface TickOwner {
  /** While false, it ticks only for its own deposits. */
  isTending(): boolean;
  isListening(): boolean;
}

/**
 * The inbox (`../inbox.ts`), and the *tick*: a periodic statement that takes deposits in and ends
 * expired leases.
 *
 * A process that uses the store ticks at least every two seconds, and when a lease is about to
 * expire; an idle one does not. A tick also reveals revisions that were not announced. The caller's
 * transaction notifies nobody, because that would make all commits of the application wait for each
 * other. Instead the process that made a deposit ticks more often until the transaction has ended.
 * If it dies, the tick of any other process takes the deposit in.
 *
 * Of the processes that listen, only one makes the regular tick; see `shared-ticks.ts`.
 */
export class TickingInbox implements StoreInbox {
  readonly requests: RequestIntake;
  readonly #database: Database;
  readonly #deposits: Deposits;
  readonly #clock: Clock;
  readonly #owner: TickOwner;
  readonly #stamps: TickStamps;
  /** By the id of the transaction. */
  readonly #open = new Map<string, OpenTransaction>();
  #pauseMs = TICK_MS;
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

  async put(tx: unknown, deposits: readonly Deposit[]): Promise<Revision> {
    if (this.#isClosed) throw new StoreClosedError();
    let before: Revision | undefined;
    const transaction = transactionOf(tx);
    for (const batch of portionsOf(deposits)) {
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
    const isSlow = this.#pauseMs > 2 * SOON_MS;
    this.#pauseMs = SOON_MS;
    if (isSlow && this.#cancelTick) this.#tickAfter(SOON_MS);
    return before ?? this.#database.seen;
  }

  pending(key: string, tx?: unknown): PendingDeposit | undefined {
    const own = () => [...this.#open].filter(([, open]) => open.tx === tx).reverse();
    for (const [id, { deposits, ended }] of tx === undefined ? this.#open : own()) {
      const value = deposits.get(key);
      if (!value || this.#isClosed) continue;
      const isOpen = () => this.#tend(false).then(() => this.#open.has(id));
      return { value, isOpen, ended: ended.promise };
    }
    return undefined;
  }

  /** Postpones the regular tick, if the stamp shows that another process has just made it. */
  heardTick(stamp: string): void {
    if (!this.#stamps.accept(stamp) || !this.#cancelTick || this.#isClosed) return;
    if (this.#open.size > 0 || this.#hasMore || !this.#owner.isTending()) return;
    // Otherwise the next task would have to wait for a login.
    this.#database.statements.keepConnected();
    this.#tickAfter(TICK_MS);
  }

  /** Takes in what was committed just before, so that it does not wait for another process. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTick?.();
    if (this.#open.size > 0) {
      await within(this.#tend(true), { ms: OVERDUE_MS, clock: this.#clock }).catch(() => {});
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

  /** Returns the longest pause that may follow. */
  async #tickIfNeeded(): Promise<number> {
    this.#stamps.advance();
    if (this.#open.size > 0 || this.#hasMore) return this.#tend(true);
    if (!this.#owner.isTending()) return TICK_MS;
    if (!this.#owner.isListening()) return this.#tend(true);
    const nextAt = this.#clock.monotonic() + SHARED_TICK_MS;
    const dueMs = await this.#tend(true, this.#stamps.current());
    return Math.min(dueMs, Math.max(SHORT_TICK_MS, nextAt - this.#clock.monotonic()));
  }

  /** Ticks once; returns the time until there is more to do. */
  async #tend(isOnce: boolean, stamp = ""): Promise<number> {
    const transactions = [...this.#open];
    const ids = transactions.map(([id]) => id);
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

function* portionsOf(deposits: readonly Deposit[]): Generator<readonly Deposit[], void> {
  let [from, bytes] = [0, 0];
  for (const [index, { value }] of deposits.entries()) {
    bytes += value.byteLength;
    if (bytes < STATEMENT_BYTES && index < deposits.length - 1) continue;
    yield deposits.slice(from, index + 1);
    [from, bytes] = [index + 1, 0];
  }
}

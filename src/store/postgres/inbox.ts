import type { CancelTimer, Clock } from "../../base/clock.ts";
import { createDeferred, type Deferred } from "../../base/deferred.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { Deposit, PendingDeposit, StoreInbox } from "../inbox.ts";
import { prefixRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { StoreClosedError } from "../store-errors.ts";
import type { Database } from "./database.ts";
import { type CallerTransaction, transactionOf } from "./transaction.ts";

const TICK_MS = 2_000;
/** Longest pause while a transaction with deposits is open, or after a failure. */
const ALERT_MS = 500;
/** The first tick after a deposit; the pauses double while its transaction stays open. */
const SOON_MS = 10;
/** One statement takes no further deposit after this many bytes. */
const STATEMENT_BYTES = 1_048_576;
const EVERYTHING = prefixRange("");
/** The schema or the function is missing, as the libraries report it. */
const NOT_INSTALLED = /\b(3F000|42883)\b/;

/** A transaction with deposits of this process. */
interface Open {
  /** The server that gave it its id. After a restart, no such transaction is open any more. */
  readonly server: string;
  readonly deposits: Map<string, Uint8Array>;
  readonly ended: Deferred<void>;
}

/**
 * The inbox, and the tick that empties it.
 *
 * Every process ticks at least every two seconds, and when a lease is about to expire. A tick also
 * reveals revisions that were not announced. The caller's transaction notifies nobody, because that
 * would make all commits of the application wait for each other. Instead the process that made a
 * deposit ticks more often until the transaction has ended. If it dies, the tick of any other
 * process takes the deposit in.
 */
export class TickingInbox implements StoreInbox {
  readonly #database: Database;
  readonly #address: string;
  readonly #clock: Clock;
  readonly #isTending: boolean;
  /** By the id of the transaction. */
  readonly #open = new Map<string, Open>();
  #pauseMs = TICK_MS;
  #cancelTick: CancelTimer | undefined;
  #isClosed = false;

  /** Without `isTending`, it ticks only for its own deposits. */
  constructor(database: Database, address: string, clock: Clock, isTending: boolean) {
    this.#database = database;
    this.#address = address;
    this.#clock = clock;
    this.#isTending = isTending;
    this.#tickAfter(ALERT_MS);
  }

  async put(tx: unknown, deposits: readonly Deposit[]): Promise<Revision> {
    if (this.#isClosed) throw new StoreClosedError();
    const { seen } = this.#database;
    const transaction = transactionOf(tx);
    for (const some of portionsOf(deposits)) {
      const { id, server } = await this.#insert(transaction, JSON.stringify(some.map(rowOf)));
      const open = this.#open.get(id) ?? { server, deposits: new Map(), ended: createDeferred() };
      this.#open.set(id, open);
      for (const { key, value } of some) open.deposits.set(key, value);
    }
    const isSlow = this.#pauseMs > 2 * SOON_MS;
    this.#pauseMs = SOON_MS;
    if (isSlow && this.#cancelTick) this.#tickAfter(SOON_MS);
    return seen;
  }

  pending(key: string): PendingDeposit | undefined {
    for (const [id, { deposits, ended }] of this.#open) {
      const value = deposits.get(key);
      if (!value || this.#isClosed) continue;
      const isOpen = () => this.#tend(false).then(() => this.#open.has(id));
      return { value, isOpen, ended: ended.promise };
    }
    return undefined;
  }

  /** Takes in what was committed just before, so that it does not wait for another process. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTick?.();
    if (this.#open.size > 0) await this.#tend(true).catch(() => {});
    for (const { ended } of this.#open.values()) ended.resolve();
    this.#open.clear();
  }

  /** Returns the id of the transaction, and its server. */
  async #insert(tx: CallerTransaction, rows: string): Promise<{ id: string; server: string }> {
    for (let isFirst = true; ; ) {
      const { s, server } = this.#database;
      const text = `select ${s}.deposit($1::text, $2::text, ${tx.isSurelyOpen()}) as answer`;
      const answer = await tx.run(text, [server, rows]).catch((error: unknown) => {
        throw NOT_INSTALLED.test(codesIn(error)) ? this.#elsewhere(error) : error;
      });
      if (answer === "elsewhere") {
        // The store's server may have restarted since the last tick.
        if ((await this.#database.tend()).server === server) throw this.#elsewhere();
      } else if (answer !== "again") return { id: String(answer), server };
      else if (isFirst) isFirst = false;
      else throw tx.notOpen();
    }
  }

  #elsewhere(cause?: unknown): InvalidOptionsError {
    return new InvalidOptionsError(
      `tx is a transaction of another database than the store's, ${this.#address}. No task was ` +
        "enqueued. Put the store into the database of your transactions, or remove tx.",
      { cause },
    );
  }

  #tickAfter(ms: number): void {
    this.#cancelTick?.();
    this.#cancelTick = this.#clock.after(ms, async () => {
      this.#cancelTick = undefined;
      const isNeeded = this.#isTending || this.#open.size > 0;
      const nextMs = isNeeded ? await this.#tend(true).catch(() => ALERT_MS) : TICK_MS;
      this.#pauseMs = this.#open.size > 0 ? Math.min(ALERT_MS, 2 * this.#pauseMs) : TICK_MS;
      if (!this.#isClosed) this.#tickAfter(Math.min(nextMs, this.#pauseMs));
    });
  }

  /** Ticks once; returns the time until there is more to do. */
  async #tend(isOnce: boolean): Promise<number> {
    const asked = [...this.#open];
    const ids = asked.map(([id]) => id);
    const { more, open, server, expiryMs } = await this.#database.tend(EVERYTHING, ids, isOnce);
    const still = new Set(open);
    for (const [id, transaction] of asked) {
      if (still.has(id) && transaction.server === server) continue;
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

function rowOf({ key, refusedKey, value, others }: Deposit): object {
  const bytea = (bytes: string | Uint8Array) => `\\x${Buffer.from(bytes).toString("hex")}`;
  return {
    ...{ key: bytea(key), refused_key: bytea(refusedKey), value: bytea(value) },
    other_keys: others.map((other) => bytea(other.key)),
    other_values: others.map((other) => bytea(other.value)),
  };
}

/** Drizzle wraps the error of its driver, and Prisma keeps the code among other facts. */
function codesIn(error: unknown): string {
  const { code, cause, meta } = Object(error) as Record<string, unknown>;
  return `${code} ${Object(cause).code} ${JSON.stringify(meta)}`;
}

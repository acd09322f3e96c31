import { shared } from "../../src/base/async/shared.ts";
import { InvalidOptionsError } from "../../src/base/errors.ts";
import {
  type Deposit,
  FOLLOWS_REQUEST,
  type NewValue,
  type PendingDeposit,
  REQUEST_PREFIX,
  type StoreInbox,
  type StoreRequests,
} from "../../src/store/inbox.ts";
import type { Part } from "../../src/store/part.ts";
import type { Revision } from "../../src/store/store.ts";
import type { Network, Process } from "../network/network.ts";
import { type Database, Transaction } from "./database.ts";

const TICK_MS = 2_000;
/** The first tick after a deposit, and the longest pause while its transaction is open. */
const SOON_MS = 10;
const ALERT_MS = 500;
/** Calls that follow each other this closely and find nothing are a poll. */
const POLL = { gapMs: 15, calls: 5, delayMs: 400 };

/** Sends a statement over the store's own connection, with all its faults. */
export type Ask = <Answer>(what: string, act: () => Answer) => Promise<Answer>;

interface Open {
  readonly values: Map<string, Uint8Array>;
  readonly ended: PromiseWithResolvers<void>;
}

/** The inbox of one process, like `src/store/postgres/inbox.ts`. */
export class SimInbox implements StoreInbox {
  readonly requests: StoreRequests & { isUsed: boolean } = {
    isUsed: false,
    takeIn: shared(() => this.#takeIn()),
    isWaiting: shared(() => this.#look("waiting", () => this.#database.waiting().length > 0)),
    search: (filter) => this.#look(`search ${filter.ids}`, () => this.#database.search(filter)),
    behindLarge: (skipped) => this.#look("behind", () => this.#database.behindLarge(skipped)),
    takeInAhead: async (requests) => {
      const numbers = requests.map(({ number }) => number);
      await this.#ask(`take in ${numbers}`, () => this.#database.takeIn(numbers));
    },
    momentIn: async (tx, prefix) => this.#database.moment(await this.#statementIn(tx), prefix),
  };
  readonly #network: Network;
  readonly #database: Database;
  readonly #process: Process;
  readonly #ask: Ask;
  readonly #open = new Map<Transaction, Open>();
  #pauseMs = TICK_MS;
  #cancelTick: (() => void) | undefined;
  #lookedAt: Revision = 0;
  #poll = { calls: 0, at: 0 };

  constructor(network: Network, database: Database, process: Process, ask: Ask) {
    this.#network = network;
    this.#database = database;
    this.#process = process;
    this.#ask = ask;
    this.#tickAfter(ALERT_MS);
  }

  /** No read of this process shows a revision before the last intake, or before its last search. */
  get readsFrom(): Revision {
    return Math.max(this.#database.takenInAt, this.#lookedAt);
  }

  /** A read of a task or its log tells whether there was a request. */
  reads(key: string): void {
    this.requests.isUsed ||= /^(task|log)\//.test(key) && this.#database.isUsed;
  }

  /** The answer to a commit that has a guard on `request/` tells whether there was a request. */
  async committed<T>(
    parts: readonly Part[],
    answer: Promise<T>,
    wasUsed: () => boolean,
  ): Promise<T> {
    const results = await answer;
    const asks = parts.some(({ guards }) => guards.some(({ key }) => key === REQUEST_PREFIX));
    this.requests.isUsed ||= asks && wasUsed();
    return results;
  }

  async read(given: unknown, keys: readonly string[]): Promise<NewValue[]> {
    const tx = await this.#statementIn(given);
    return this.#database.read(tx, keys);
  }

  async put(given: unknown, deposits: readonly Deposit[]): Promise<Revision> {
    const tx = await this.#statementIn(given);
    const open = this.#open.get(tx) ?? { values: new Map(), ended: Promise.withResolvers<void>() };
    for (const deposit of deposits) {
      const { key, value } = deposit;
      if (key.startsWith(REQUEST_PREFIX)) {
        this.#database.leaveRequest(tx, key.slice(REQUEST_PREFIX.length), value);
      } else if (tx.requests.length > 0) throw FOLLOWS_REQUEST;
      else tx.deposits.push(deposit);
      open.values.set(key, value);
    }
    this.#open.set(tx, open);
    this.#pauseMs = SOON_MS;
    if (this.#cancelTick) this.#tickAfter(SOON_MS);
    return this.#network.storage.revision;
  }

  pending(key: string, own?: unknown): PendingDeposit | undefined {
    for (const [tx, { values, ended }] of this.#open) {
      const value = (own ?? tx) === tx ? values.get(key) : undefined;
      const isOpen = () => this.#tend().then(() => this.#open.has(tx));
      if (value) return { value, isOpen, ended: ended.promise };
    }
    return undefined;
  }

  /** The transaction has a connection of its own, which is at worst slow. */
  async #statementIn(tx: unknown): Promise<Transaction> {
    await this.#sleep(this.#network.delayMs("slow", { process: this.#process, what: "statement" }));
    if (tx instanceof Transaction && tx.state === "open") {
      this.#process.link?.prove();
      return tx;
    }
    throw new InvalidOptionsError("tx is not an open transaction.");
  }

  async #look<Found>(what: string, find: () => Found): Promise<Found> {
    const [found, isUsed, revision] = await this.#ask(
      `requests: ${what}`,
      () => [find(), this.#database.isUsed, this.#network.storage.revision] as const,
    );
    this.requests.isUsed ||= isUsed && what === "waiting";
    this.#lookedAt = Math.max(this.#lookedAt, revision);
    return found;
  }

  async #takeIn(): Promise<void> {
    const { scheduler } = this.#network;
    const isClose = scheduler.now - this.#poll.at < POLL.gapMs && !this.#database.hasRows;
    const calls = isClose ? this.#poll.calls + 1 : 0;
    // A poll every 10 ms would be most of a world's events, so its statements are slow.
    if (calls > POLL.calls) await this.#sleep(POLL.delayMs);
    while (await this.#tend());
    this.#poll = { calls, at: scheduler.now };
  }

  /** One tick; returns whether there is more to take in. */
  async #tend(): Promise<boolean> {
    const asked = [...this.#open.keys()];
    const { more, ended } = await this.#ask("take in", () => ({
      ended: asked.filter(({ state }) => state !== "open"),
      more: this.#database.takeIn(),
    }));
    for (const tx of ended) {
      this.#open.get(tx)?.ended.resolve();
      this.#open.delete(tx);
    }
    return more;
  }

  #tickAfter(ms: number): void {
    this.#cancelTick?.();
    const tick = async () => {
      this.#cancelTick = undefined;
      // A process that waits for nothing does not tick.
      const isTending = this.#process.watches.size > 0 && this.#database.hasRows;
      const more = (this.#open.size > 0 || isTending) && (await this.#tend().catch(() => false));
      this.#pauseMs = this.#open.size > 0 ? Math.min(ALERT_MS, 2 * this.#pauseMs) : TICK_MS;
      this.#tickAfter(more ? 0 : this.#pauseMs);
    };
    this.#cancelTick = this.#network.scheduler.after(ms, tick, { life: this.#process });
  }

  #sleep(ms: number): Promise<void> {
    const life = this.#process;
    return new Promise((resolve) => void this.#network.scheduler.after(ms, resolve, { life }));
  }
}

import { holdProcess, releaseProcess } from "../../base/async/hold-process.ts";
import { messageOf } from "../../base/errors.ts";
import { CallerContext, type WaitingCaller } from "../../base/events/caller-context.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { limitSilence } from "../../base/time/silence.ts";
import { clientConfig } from "./client-config.ts";
import { Connection, OVERDUE_MS, type StartupQuery } from "./connection.ts";
import { isProxyFailure, lacksConnection } from "./failure.ts";
import type { PostgresLocation } from "./url.ts";

/** A process that has run this many statements within a second does not wait for a connection. */
const BUSY_STATEMENTS = 20;
/** A process that is less busy waits this long before it opens another connection. */
const GROW_AFTER_MS = 100;
/** Pause after the server has refused a further connection. */
const FULL_MS = 1_000;
/** A connection is closed after this time without use. */
export const CONNECTION_IDLE_MS = 5_000;
/** A connection to a read-only server is not used again once it is this old. */
const READ_ONLY_AGE_MS_MAX = 5_000;

/** In the order in which waiters are considered. */
const PURPOSES = ["probe", "lease", "write", "read"] as const;

/**
 * What a connection is taken for. The `probe` asks the server whether a silent statement is still
 * running; `Statements.inspect` uses its connection too. A `lease` statement grants or renews a
 * lease. A `write` is any other statement that may wait for a replica.
 */
export type PoolPurpose = (typeof PURPOSES)[number];

/** The size of a pool. */
export interface PoolSize {
  /** At least 2. */
  readonly max: number;
  /** Connections that stay open although they are idle. */
  readonly min: number;
}

interface Waiter extends PromiseWithResolvers<Connection>, WaitingCaller {
  readonly since: number;
}

/**
 * # The connection pool of a PostgreSQL store
 *
 * `Statements` calls `take` before each statement and `release` after it. `take` returns an idle
 * connection, or queues the caller until one is released or opened. The pool keeps these rules:
 *
 * - **There are never more than `max` connections**, counting those that are being opened or
 *   closed, and the statements that the server still runs although their connection is closed.
 * - **No purpose takes all of them**, so blocked writes cannot starve the rest. One is reserved for
 *   the probe, one for leases, and one for reads, as far as `max` allows.
 * - **It grows only under load.** One connection serves until the process is busy or a caller has
 *   waited for 100 ms. Idle connections are closed, down to `min`.
 * - **A refused further connection fails nobody.** Waiters get the open ones in turn.
 * - **A slow server and a dead address look alike.** So one attempt to connect gets all of
 *   `connectTimeoutMs`, and short attempts are made beside it, in case the address has moved.
 * - **No connection stays on a demoted primary.** A process that only reads gets no error there, so
 *   a connection whose server reports that it is read-only is replaced after a short time.
 */
export class Pool {
  /** While this is set, new connections send it along with their first statement. */
  startupQuery: StartupQuery | undefined;
  readonly #location: PostgresLocation;
  readonly #size: PoolSize;
  readonly #clock: Clock;
  /** The idle connections; the most recently used is at the end, and is taken first. */
  #idle: { readonly connection: Connection; readonly since: number }[] = [];
  /** The connections that are being opened, each with the time at which that began. */
  readonly #connecting = new Map<Connection, number>();
  /** When each connection was opened. One that is missing here is closed on its release. */
  #openedAt = new WeakMap<Connection, number>();
  #closingCount = 0;
  readonly #taken = byPurpose(() => 0);
  readonly #waiting = byPurpose(() => new Set<Waiter>());
  readonly #succeededAt = byPurpose(() => 0);
  /** The number of statements in the one-second window that began at `from`. */
  #rate = { from: 0, statements: 0 };
  #lastConnectMs = 0;
  /** Until this time no connection is opened, because one was refused. */
  #fullUntil = 0;
  /** The last refusal of a connection by a full server, or by a proxy. */
  #refusal: { readonly error: unknown; readonly at: number } | undefined;
  #cancelGrow: CancelTimer | undefined;
  #cancelShrink: CancelTimer | undefined;

  constructor(location: PostgresLocation, size: PoolSize, clock: Clock) {
    this.#location = location;
    this.#size = size;
    this.#clock = clock;
  }

  /**
   * Takes a connection, which counts against `max` until `release`. A waiting caller is rejected
   * after `ms` in which no statement with the same purpose has succeeded.
   */
  take(purpose: PoolPurpose, ms: number): Connection | Promise<Connection> {
    const now = this.#clock.monotonic();
    if (now - this.#rate.from >= 1_000) this.#rate = { from: now, statements: 0 };
    this.#rate.statements += 1;
    return this.#takeIdle(purpose) ?? this.#wait(purpose, ms);
  }

  /** Gives back what `take` has returned, once the server has ended its statement. */
  release(purpose: PoolPurpose, connection: Connection, hasSucceeded = false): void {
    this.#taken[purpose] -= 1;
    if (hasSucceeded) this.#succeededAt[purpose] = this.#clock.monotonic();
    if (this.#isReusable(connection)) this.#addIdle(connection);
    else this.#discard(connection);
    this.#dispatch();
  }

  /** Closes all open connections; those that are taken, when they are released. */
  renew(): void {
    this.#openedAt = new WeakMap();
    this.closeIdle(0);
  }

  /** Restarts the idle time of the connection that was used last. */
  keepLastOpen(): void {
    const last = this.#idle.pop();
    if (last) this.#addIdle(last.connection);
  }

  /** Closes the connections that have been idle for `ms`, except for the last `kept`. */
  closeIdle(ms: number, kept = 0): void {
    const now = this.#clock.monotonic();
    for (const { connection, since } of this.#idle.slice(0, this.#idle.length - kept)) {
      if (now - since >= ms) this.#discard(connection);
    }
  }

  /** Fails all who wait, and closes all connections that are not taken. */
  clear(error: Error): void {
    this.#failWaiting(error);
    this.closeIdle(0);
    this.#cancelShrink?.();
    this.#cancelGrow?.();
  }

  #isReusable(connection: Connection): boolean {
    const openedAt = this.#openedAt.get(connection);
    if (!connection.isOpen || openedAt === undefined) return false;
    return !connection.isReadOnly || this.#clock.monotonic() - openedAt < READ_ONLY_AGE_MS_MAX;
  }

  get #takenCount(): number {
    const { probe, lease, write, read } = this.#taken;
    return probe + lease + write + read;
  }

  /** How many more connections may be opened. */
  get #remaining(): number {
    const others = this.#idle.length + this.#connecting.size + this.#closingCount;
    return this.#size.max - this.#takenCount - others;
  }

  /**
   * Whether `purpose` is below its share. The probe and leases get one connection each. Reads and
   * writes together leave two for them, and writes leave a third for reads, as far as `max` allows.
   */
  #mayTake(purpose: PoolPurpose): boolean {
    const { probe, lease, write, read } = this.#taken;
    const allBut = (reserved: number) => Math.max(1, this.#size.max - reserved);
    if (purpose === "probe") return probe === 0;
    if (lease + write + read >= allBut(1)) return false;
    if (purpose === "lease") return lease === 0;
    return write + read < allBut(2) && (purpose === "read" || write < allBut(3));
  }

  #takeIdle(purpose: PoolPurpose): Connection | undefined {
    const connection = this.#mayTake(purpose) ? this.#idle.pop()?.connection : undefined;
    if (connection) this.#taken[purpose] += 1;
    return connection;
  }

  async #wait(purpose: PoolPurpose, ms: number): Promise<Connection> {
    const since = this.#clock.monotonic();
    const waiter = { ...Promise.withResolvers<Connection>(), since, context: new CallerContext() };
    const heardAt = () => this.#succeededAt[purpose];
    const cancel = limitSilence(this.#clock, { ms, heardAt }, () => {
      this.#waiting[purpose].delete(waiter);
      waiter.reject(this.#timeoutError(purpose, since));
    });
    this.#waiting[purpose].add(waiter);
    this.#dispatch();
    holdProcess();
    try {
      return await waiter.promise;
    } finally {
      cancel();
      releaseProcess();
    }
  }

  #timeoutError(purpose: PoolPurpose, since: number): Error {
    const text = `no connection within ${Math.round((this.#clock.monotonic() - since) / 1_000)} s`;
    if (!this.#mayTake(purpose))
      return new Error(`${text}, because earlier statements have not ended`);
    // A refusal just before the wait counts too, because the caller may be retrying after it.
    if (!this.#refusal || this.#refusal.at < since - FULL_MS) return new Error(text);
    const cause = this.#refusal.error;
    return new Error(`${text}, after the refusal "${messageOf(cause)}"`, { cause });
  }

  /** Who gets the next connection: the probe, a lease, or whoever has waited longest. */
  #next(): { readonly purpose: PoolPurpose; readonly waiter: Waiter } | undefined {
    let next: { purpose: PoolPurpose; waiter: Waiter } | undefined;
    for (const purpose of PURPOSES) {
      const [waiter] = this.#waiting[purpose];
      if (!waiter || !this.#mayTake(purpose)) continue;
      if (purpose === "probe" || purpose === "lease") return { purpose, waiter };
      if (!next || waiter.since < next.waiter.since) next = { purpose, waiter };
    }
    return next;
  }

  /** Hands idle connections to waiters, and opens another one if they do not suffice. */
  #dispatch(): void {
    for (let next = this.#next(); next; next = this.#next()) {
      const connection = this.#takeIdle(next.purpose);
      if (!connection) {
        this.#grow(next.waiter);
        return;
      }
      this.#waiting[next.purpose].delete(next.waiter);
      next.waiter.resolve(connection);
    }
  }

  /**
   * Starts an attempt to connect for `waiter` if one is due, and checks again later. At most two
   * attempts run at once: the second begins when the first has taken unusually long.
   */
  #grow(waiter: Waiter): void {
    if (this.#remaining <= 0 || this.#connecting.size > 1) return;
    const [connectingSince] = this.#connecting.values();
    const shortMs = OVERDUE_MS + 2 * this.#lastConnectMs;
    const isUrgent = this.#takenCount === 0 || this.#rate.statements >= BUSY_STATEMENTS;
    const dueAt =
      connectingSince === undefined
        ? waiter.since + (isUrgent ? 0 : GROW_AFTER_MS)
        : connectingSince + shortMs;
    if (this.#clock.monotonic() >= Math.max(dueAt, this.#fullUntil)) {
      // A long attempt must leave a free slot for the short ones beside it.
      const mayBeLong = connectingSince === undefined && this.#remaining > 1;
      this.#connect(waiter, mayBeLong ? this.#location.connectTimeoutMs : shortMs)
        .catch((error: unknown) => this.#connectFailed(error))
        .then(() => this.#dispatch());
    }
    this.#cancelGrow ??= this.#clock.after(GROW_AFTER_MS, () => {
      this.#cancelGrow = undefined;
      this.#dispatch();
    });
  }

  async #connect(waiter: Waiter, ms: number): Promise<void> {
    const config = clientConfig(this.#location, "statements");
    const connection = new Connection(config, this.#clock, () => this.#removeIdle(connection));
    const beganAt = this.#clock.monotonic();
    this.#connecting.set(connection, beganAt);
    const cancel = limitSilence(this.#clock, { ms }, () => this.#discard(connection));
    try {
      await connection.open(this.startupQuery, this.#callersFrom(waiter));
    } catch (error) {
      // If the pool itself has ended the attempt, nobody fails: each waiter has its own time limit.
      if (this.#connecting.delete(connection)) throw error;
    } finally {
      cancel();
    }
    if (!this.#connecting.delete(connection)) return;
    this.#lastConnectMs = this.#clock.monotonic() - beganAt;
    this.#openedAt.set(connection, this.#clock.monotonic());
    this.#stopConnecting();
    this.#addIdle(connection);
  }

  /** Lists `first`, and all others who wait for a connection at that moment. */
  #callersFrom(first: Waiter): () => Waiter[] {
    return () => [first, ...PURPOSES.flatMap((purpose) => [...this.#waiting[purpose]])];
  }

  #connectFailed(error: unknown): void {
    const now = this.#clock.monotonic();
    const isRefusal = lacksConnection(error) || isProxyFailure(error);
    if (isRefusal) this.#refusal = { error, at: now };
    // If we have connections already, or a slow login holds one, waiters can wait for those.
    if (isRefusal && this.#remaining < this.#size.max) this.#fullUntil = now + FULL_MS;
    else this.#failWaiting(error);
  }

  #failWaiting(error: unknown): void {
    for (const waiters of Object.values(this.#waiting)) {
      for (const { reject } of waiters) reject(error);
      waiters.clear();
    }
    this.#stopConnecting();
  }

  #stopConnecting(): void {
    for (const connection of this.#connecting.keys()) this.#discard(connection);
  }

  #addIdle(connection: Connection): void {
    this.#idle.push({ connection, since: this.#clock.monotonic() });
    this.#shrinkLater();
  }

  #removeIdle(connection: Connection): void {
    this.#idle = this.#idle.filter((idle) => idle.connection !== connection);
  }

  #shrinkLater(): void {
    const [oldest] = this.#idle;
    if (!oldest || this.#idle.length <= this.#size.min || this.#cancelShrink) return;
    const ms = Math.max(1, oldest.since + CONNECTION_IDLE_MS - this.#clock.monotonic());
    this.#cancelShrink = this.#clock.after(ms, () => {
      this.#cancelShrink = undefined;
      this.closeIdle(CONNECTION_IDLE_MS, this.#size.min);
      this.#shrinkLater();
    });
  }

  #discard(connection: Connection): void {
    this.#removeIdle(connection);
    this.#connecting.delete(connection);
    this.#closingCount += 1;
    void connection.close().then(() => {
      this.#closingCount -= 1;
      this.#dispatch();
    });
  }
}

function byPurpose<Value>(create: () => Value): Record<PoolPurpose, Value> {
  return { probe: create(), lease: create(), write: create(), read: create() };
}

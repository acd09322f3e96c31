import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import { holdProcess, releaseProcess } from "../../base/async/hold-process.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { limitSilence } from "../../base/time/silence.ts";
import { clientConfig } from "./client-config.ts";
import { Connection, type Greeting, OVERDUE_MS } from "./connection.ts";
import { sqlStateOf, TOO_MANY_CONNECTIONS } from "./failure.ts";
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

const PURPOSES = ["probe", "lease", "write", "read"] as const;

/** What a connection is taken for. A `write` is anything that may wait for a replica. */
export type PoolPurpose = (typeof PURPOSES)[number];

/** The size of a pool. */
export interface PoolSize {
  /** At least 2. */
  readonly max: number;
  /** Connections that stay open although they are idle. */
  readonly min: number;
}

interface Waiter extends Deferred<Connection> {
  readonly since: number;
}

/**
 * # The connections of a store
 *
 * - **There are never more than `max`**, counting those that are being opened or closed, and the
 *   statements that the server still runs although their connection is closed.
 * - **No purpose takes all of them.** One is reserved for the probe, one for leases, and one for
 *   reads, as far as `max` allows.
 * - **There is only one until the process is busy**, and none while it is idle.
 * - **A slow server and a dead address look alike.** So one attempt to connect gets all of
 *   `connectTimeoutMs`, and short ones are made beside it, in case the address has moved.
 * - **None stays on a former server.** A process that only reads gets no error there, so a
 *   connection whose server reports that it is read-only is replaced after a short time.
 */
export class Pool {
  /** While this is set, new connections send it with their first statement. */
  greeting: Greeting | undefined;
  readonly #location: PostgresLocation;
  readonly #size: PoolSize;
  readonly #clock: Clock;
  /** The one that was used last comes last. */
  #idle: { readonly connection: Connection; readonly since: number }[] = [];
  /** Each with the time at which its attempt began. */
  readonly #connecting = new Map<Connection, number>();
  /** When each open connection was made, unless {@link renew} was called since. */
  #openedAt = new WeakMap<Connection, number>();
  #closingCount = 0;
  readonly #taken = byPurpose(() => 0);
  readonly #waiting = byPurpose(() => new Set<Waiter>());
  readonly #succeededAt = byPurpose(() => 0);
  #rate = { from: 0, statements: 0 };
  #lastConnectMs = 0;
  #fullUntil = 0;
  #cancelGrow: CancelTimer | undefined;
  #cancelShrink: CancelTimer | undefined;

  constructor(location: PostgresLocation, size: PoolSize, clock: Clock) {
    this.#location = location;
    this.#size = size;
    this.#clock = clock;
  }

  /**
   * Takes a connection, which counts until `release`. Gives up after `ms` in which no statement of
   * the purpose has succeeded.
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
  keepLast(): void {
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
    const waiter = { ...createDeferred<Connection>(), since };
    const heardAt = () => this.#succeededAt[purpose];
    const cancel = limitSilence(this.#clock, { ms, heardAt }, () => {
      this.#waiting[purpose].delete(waiter);
      const seconds = Math.round((this.#clock.monotonic() - since) / 1_000);
      const why = this.#mayTake(purpose) ? "" : ", because earlier statements have not ended";
      waiter.reject(new Error(`no connection within ${seconds} s${why}`));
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
      const mayBeLong = connectingSince === undefined && this.#remaining > 1;
      this.#connect(mayBeLong ? this.#location.connectTimeoutMs : shortMs)
        .catch((error: unknown) => this.#connectFailed(error))
        .then(() => this.#dispatch());
    }
    this.#cancelGrow ??= this.#clock.after(GROW_AFTER_MS, () => {
      this.#cancelGrow = undefined;
      this.#dispatch();
    });
  }

  async #connect(ms: number): Promise<void> {
    const config = clientConfig(this.#location, "statements");
    const connection = new Connection(config, this.#clock, () => this.#removeIdle(connection));
    const beganAt = this.#clock.monotonic();
    this.#connecting.set(connection, beganAt);
    const cancel = limitSilence(this.#clock, { ms }, () => this.#discard(connection));
    try {
      await connection.open(this.greeting);
    } catch (error) {
      // An attempt that we have ended is no failure: each waiter has a time limit of its own.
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

  #connectFailed(error: unknown): void {
    // A server that refuses another connection still answers on those that it has.
    const isFull = sqlStateOf(error) === TOO_MANY_CONNECTIONS && this.#remaining < this.#size.max;
    if (isFull) this.#fullUntil = this.#clock.monotonic() + FULL_MS;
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

import { backoffMs } from "../../base/backoff.ts";
import type { CancelTimer } from "../../base/clock.ts";
import { createDeferred, type Deferred } from "../../base/deferred.ts";
import { type LoopWorld, pause } from "../../base/loop.ts";
import { sharedAbort } from "../../base/shared-abort.ts";
import { StoreClosedError, type StoreError } from "../store-errors.ts";
import { Connection, type Row, type Statement, TRY_MS } from "./connection.ts";
import { endsConnection, isTemporary, postgresError, sqlStateOf } from "./failure.ts";
import type { PostgresLocation } from "./url.ts";

const CONNECTIONS_MAX = 8;
/** A process that has run this many statements within a second does not wait for a connection. */
const BUSY_STATEMENTS = 20;
/** Any other one waits for this long before it opens another. */
const PATIENCE_MS = 100;
/** An additional connection is closed after this time without use. */
const IDLE_MS = 5_000;
/** No try starts later than this after the first one; see `resolving-store.ts`. */
const BUDGET_MS = 9_500;
const SLOW_MS = 30_000;
/** A large parameter gets more time: 1 ms for this many bytes. */
const BYTES_PER_MS = 200;

/** A statement, and how it is tried. */
export interface SqlRequest extends Statement {
  /** It must not be repeated if it may have been applied. */
  readonly isWrite?: boolean;
  /** It may take {@link SLOW_MS}. */
  readonly isSlow?: boolean;
  /** It is tried once, because it is repeated anyway. */
  readonly isOnce?: boolean;
}

/**
 * The connections of a store. Connections are scarce on most servers, so there is only one until
 * the process is busy, which the pool of `pg` cannot do.
 *
 * A statement is tried until {@link BUDGET_MS} has passed, unless it is a write that may have been
 * applied. When a connection falls silent, all are closed: after a failover they would be silent
 * too, and each would cost a try.
 */
export class Pool {
  /** Called when a connection has fallen silent. */
  onLost: () => void = () => {};
  readonly #location: PostgresLocation;
  readonly #world: LoopWorld;
  readonly #closing = sharedAbort();
  readonly #open = new Set<Connection>();
  /** The one that was used last comes last. */
  #idle: { readonly connection: Connection; readonly since: number }[] = [];
  readonly #waiting: Deferred<Connection>[] = [];
  readonly #underWay = new Set<Promise<unknown>>();
  #isOpening = false;
  #second = { from: 0, statements: 0 };
  #cancelPatience: CancelTimer | undefined;

  constructor(location: PostgresLocation, world: LoopWorld) {
    this.#location = location;
    this.#world = world;
  }

  /** Runs a statement and returns its rows. @throws StoreError */
  async rows(request: SqlRequest): Promise<Row[]> {
    if (this.#closing.signal.aborted) throw new StoreClosedError();
    const tried = this.#tried(request);
    this.#underWay.add(tried);
    try {
      return await tried;
    } finally {
      this.#underWay.delete(tried);
    }
  }

  /** Runs a statement and returns its first row. @throws StoreError */
  async row(request: SqlRequest): Promise<Row> {
    return (await this.rows(request))[0] ?? [];
  }

  /** Refuses new statements, waits for the tries under way, and closes all connections. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.allSettled(this.#underWay);
    for (const connection of this.#open) this.#drop(connection);
  }

  async #tried(request: SqlRequest): Promise<Row[]> {
    const { clock, random } = this.#world;
    const endsAt = request.isOnce ? 0 : clock.monotonic() + BUDGET_MS;
    for (let tries = 0; ; tries += 1) {
      try {
        return await this.#try(request);
      } catch (error) {
        const again = isTemporary(error) && (error as StoreError).applied === "no";
        if (!again || clock.monotonic() >= endsAt) throw error;
        await pause(this.#world, backoffMs(tries, 25, 500, random), this.#closing.signal);
        if (this.#closing.signal.aborted) throw new StoreClosedError();
      }
    }
  }

  async #try(request: SqlRequest): Promise<Row[]> {
    this.#count();
    const connection = this.#idle.pop()?.connection ?? (await this.#next());
    try {
      const rows = await connection.run(request, limitOf(request));
      this.#release(connection);
      return rows;
    } catch (error) {
      if (!endsConnection(error)) this.#release(connection);
      else if (sqlStateOf(error) === undefined && this.#open.has(connection)) this.#loseAll();
      else this.#drop(connection);
      throw postgresError(this.#location.address, error, request.isWrite === true);
    }
  }

  /** Counts a statement. Once in each second with statements, closes what is no longer needed. */
  #count(): void {
    const now = this.#world.clock.monotonic();
    this.#second.statements += 1;
    if (now - this.#second.from < 1_000) return;
    this.#second = { from: now, statements: 0 };
    for (const { connection, since } of this.#idle.slice(0, -1)) {
      if (now - since > IDLE_MS) this.#drop(connection);
    }
  }

  #next(): Promise<Connection> {
    const waiter = createDeferred<Connection>();
    this.#waiting.push(waiter);
    this.#grow();
    return waiter.promise;
  }

  #grow(hasWaited = false): void {
    if (this.#waiting.length === 0 || this.#isOpening) return;
    if (this.#open.size >= CONNECTIONS_MAX) return;
    const isBusy = this.#second.statements >= BUSY_STATEMENTS && !this.#cancelPatience;
    if (this.#open.size === 0 || hasWaited || isBusy) void this.#connect();
    else this.#growAfter(PATIENCE_MS);
  }

  #growAfter(ms: number): void {
    this.#cancelPatience ??= this.#world.clock.after(ms, () => {
      this.#cancelPatience = undefined;
      this.#grow(true);
    });
  }

  async #connect(): Promise<void> {
    const { connection: url, address } = this.#location;
    this.#isOpening = true;
    try {
      const opened: Connection = await Connection.open(url, this.#world.clock, () =>
        this.#drop(opened),
      );
      this.#open.add(opened);
      this.#release(opened);
    } catch (error) {
      // A server without room for another connection still answers on those that it has.
      const isFull = this.#open.size > 0 && sqlStateOf(error) === "53300";
      if (isFull) this.#growAfter(1_000);
      const failed = isFull ? [] : this.#waiting.splice(0);
      for (const { reject } of failed) reject(postgresError(address, error, false));
    }
    this.#isOpening = false;
    this.#grow();
  }

  #release(connection: Connection): void {
    if (!this.#open.has(connection)) return;
    const waiter = this.#waiting.shift();
    if (waiter) waiter.resolve(connection);
    else if (this.#closing.signal.aborted) this.#drop(connection);
    else this.#idle.push({ connection, since: this.#world.clock.monotonic() });
    if (!waiter || this.#waiting.length > 0) return;
    this.#cancelPatience?.();
    this.#cancelPatience = undefined;
  }

  #loseAll(): void {
    for (const connection of [...this.#open]) this.#drop(connection);
    this.onLost();
  }

  #drop(connection: Connection): void {
    if (!this.#open.delete(connection)) return;
    this.#idle = this.#idle.filter((idle) => idle.connection !== connection);
    connection.close();
    this.#grow();
  }
}

function limitOf({ isSlow, values = [] }: SqlRequest): number {
  let bytes = 0;
  for (const value of values) if (value instanceof Buffer) bytes += value.length;
  return isSlow ? SLOW_MS : TRY_MS + Math.round(bytes / BYTES_PER_MS);
}

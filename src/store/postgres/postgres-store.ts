import { systemClock } from "../../base/clock.ts";
import type { LoopWorld } from "../../base/loop.ts";
import { requireInteger } from "../../base/options.ts";
import { systemRandom } from "../../base/random.ts";
import { checkCommit, LEASE_TTL_MS_MAX, LEASE_TTL_MS_MIN, RANGE_LIMIT_MAX } from "../limits.ts";
import type { Part } from "../part.ts";
import { type KeyRange, keyRange } from "../range.ts";
import type {
  Entry,
  Lease,
  LeaseId,
  PartResult,
  RangeOptions,
  RangePage,
  Revision,
  Store,
  WatchBatch,
  WatchOptions,
} from "../store.ts";
import { LeaseLostError, StoreClosedError } from "../store-errors.ts";
import type { StoreUpkeep } from "../upkeep.ts";
import { commitStatement, leaseNumber, resultsIn } from "./commit.ts";
import { loadPg } from "./connection.ts";
import { Database } from "./database.ts";
import { TickingInbox } from "./inbox.ts";
import { ensureInstalled } from "./install.ts";
import { Pool } from "./pool.ts";
import { PageSource } from "./reader.ts";
import { type PostgresLocation, quoted } from "./url.ts";
import { Watches } from "./watches.ts";

/** Options of {@link openPostgresStore}. */
export interface PostgresStoreOptions extends Partial<LoopWorld> {
  /** The URL that opens it again. */
  readonly url?: string;
  /** Whether to end expired leases and take in deposits. Default true. */
  readonly tend?: boolean;
}

/**
 * Opens the store in a schema of PostgreSQL 14 or newer, and creates its tables if they are
 * missing. `sql/writing.ts` explains the design.
 *
 * @throws StoreError when the server cannot be reached, refuses us or must not be used.
 */
export async function openPostgresStore(
  location: PostgresLocation,
  { clock = systemClock, random = systemRandom, url, tend = true }: PostgresStoreOptions = {},
): Promise<PostgresStore> {
  loadPg();
  const world = { clock, random };
  const database = new Database(new Pool(location, world), quoted(location.schema));
  try {
    await ensureInstalled(database.pool, location);
    await database.tend();
  } catch (error) {
    await database.pool.close();
    throw error;
  }
  return new PostgresStore(database, location, world, { url, tend });
}

/** A store on PostgreSQL. A commit whose answer is lost fails with `applied: "unknown"`. */
export class PostgresStore implements Store, StoreUpkeep {
  readonly url: string | undefined;
  readonly inbox: TickingInbox;
  readonly #database: Database;
  readonly #world: LoopWorld;
  readonly #pages: PageSource;
  readonly #watches: Watches;
  #closing: Promise<void> | undefined;

  constructor(
    database: Database,
    location: PostgresLocation,
    world: LoopWorld,
    { url, tend }: { readonly url: string | undefined; readonly tend: boolean },
  ) {
    this.url = url;
    this.inbox = new TickingInbox(database, location.address, world.clock, tend);
    this.#database = database;
    this.#world = world;
    this.#pages = new PageSource(database, world.clock);
    this.#watches = new Watches(database, location, world.clock);
  }

  get upkeep(): StoreUpkeep {
    return this;
  }

  async get(key: string): Promise<Entry | undefined> {
    return (await this.range(keyRange(key), { limit: 1 })).entries[0];
  }

  async range(range: KeyRange, options: RangeOptions = {}): Promise<RangePage> {
    this.#requireOpen();
    const { revision, count = false } = options;
    const limit = requireInteger("limit", options.limit ?? RANGE_LIMIT_MAX, 1, RANGE_LIMIT_MAX);
    if (revision !== undefined) requireInteger("revision", revision, 1, Number.MAX_SAFE_INTEGER);
    return this.#pages.read({ range, limit, revision, count });
  }

  async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const { pool, s } = this.#requireOpen();
    checkCommit(parts);
    const row = await pool.row({ ...commitStatement(s, parts), isWrite: true });
    this.#database.note(row[1]);
    return resultsIn(row, parts);
  }

  watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    requireInteger("after", options.after, 0, Number.MAX_SAFE_INTEGER);
    return { [Symbol.asyncIterator]: () => this.#watches.watch(range, options) };
  }

  async grant(ttlMs: number): Promise<Lease> {
    requireInteger("ttlMs", ttlMs, LEASE_TTL_MS_MIN, LEASE_TTL_MS_MAX);
    // Chosen here, so that repeating the statement is harmless, and no restore repeats an id.
    const id = String(1 + Number.parseInt(this.#world.random.hex(6), 16));
    await this.#extend(id, ttlMs);
    return { id, ttlMs };
  }

  async keepAlive(lease: LeaseId): Promise<void> {
    if (!(await this.#extend(lease, null))) throw new LeaseLostError(lease);
  }

  async revoke(lease: LeaseId): Promise<void> {
    const { pool, s } = this.#requireOpen();
    await pool.row({ text: `call ${s}.revoke($1)`, values: [leaseNumber(lease)] });
  }

  async compact(revision: Revision): Promise<void> {
    requireInteger("revision", revision, 0, Number.MAX_SAFE_INTEGER);
    const { pool, s } = this.#requireOpen();
    const request = { text: `select ${s}.compact($1)`, values: [revision], isSlow: true };
    while ((await pool.row(request))[0] === "t");
  }

  /** PostgreSQL has no quota other than the disk. */
  async usage(): Promise<undefined> {
    return undefined;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    this.#watches.close();
    await this.inbox.close();
    await this.#database.pool.close();
  }

  async #extend(lease: LeaseId, ms: number | null): Promise<boolean> {
    const { pool, s } = this.#requireOpen();
    const values = [leaseNumber(lease), ms];
    return (await pool.row({ text: `select ${s}.lease($1, $2)`, values }))[0] === "t";
  }

  #requireOpen(): Database {
    if (this.#closing !== undefined) throw new StoreClosedError();
    return this.#database;
  }
}

/**
 * One connection for all apps of a process that use the same URL.
 *
 * A development server evaluates the program's modules again after each change, so each time an app
 * opens, and nobody closes the one before. The app itself costs little; a connection has threads
 * and files.
 */
import { resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { onAbort } from "../base/async/aborted.ts";
import { PendingCalls } from "../base/async/pending-calls.ts";
import { processWide } from "../base/process/process-wide.ts";
import { openStore } from "./open-store.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { KeyRange } from "./range.ts";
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
} from "./store.ts";
import { StoreClosedError, StoreRefusedError } from "./store-errors.ts";
import { type StoreConfig, storeLocationOf } from "./store-url.ts";

/** A directory, a URL or a configuration. */
type StoreKey = string | StoreConfig;

interface Connection {
  readonly opening: Promise<Store>;
  users: number;
}

/** The open connections of this process, which survive a reload of this module. */
const OPEN = processWide("stores", () => new Map<StoreKey, Connection>());

/** The key that is read to test an existing connection. Its value does not matter. */
const PROBE = "meta";

/**
 * Opens the store at `url`, or joins the connection that this process already has to it. Each
 * caller gets a store of its own, and the last one to close it closes the connection. `memory:` is
 * never shared.
 *
 * @throws StoreUrlError, StoreError like `openStore`.
 */
export async function openSharedStore(url: string | StoreConfig): Promise<Store> {
  const location = storeLocationOf(url);
  if (location.driver === "memory") return openStore(url);
  const key = location.driver === "embedded" ? resolve(location.directory) : keyOf(url);
  const existing = OPEN.get(key);
  if (existing) {
    const joined = await joinedTo(existing, key);
    try {
      await joined.get(PROBE);
      return joined;
    } catch (error) {
      await joined.close();
      // A refused connection stays refused, as after its folder was deleted. A new one may work.
      if (!(error instanceof StoreRefusedError)) throw error;
      if (OPEN.get(key) === existing) OPEN.delete(key);
    }
  }
  const connection: Connection = { opening: openStore(url), users: 0 };
  OPEN.set(key, connection);
  return joinedTo(connection, key);
}

/** Configurations share a connection only if they also have the same credentials. */
function keyOf(store: StoreKey): StoreKey {
  if (typeof store === "string") return store;
  const isSame = (key: StoreKey) =>
    typeof key !== "string" && isDeepStrictEqual(key.location, store.location);
  return [...OPEN.keys()].find(isSame) ?? store;
}

/** Counts one more user of the connection, and returns that user's own store. */
async function joinedTo(connection: Connection, key: StoreKey): Promise<Store> {
  const forget = () => {
    if (OPEN.get(key) === connection) OPEN.delete(key);
  };
  connection.users += 1;
  try {
    const store = await connection.opening;
    return new SharedStore(store, async () => {
      connection.users -= 1;
      if (connection.users > 0) return;
      forget();
      await store.close();
    });
  } catch (error) {
    forget();
    throw error;
  }
}

/** The store of one user of a connection. Closing it ends only what this user does. */
class SharedStore extends PassingStore {
  readonly #leave: () => Promise<void>;
  readonly #closing = new AbortController();
  readonly #commits = new PendingCalls();
  #closed: Promise<void> | undefined;

  constructor(below: Store, leave: () => Promise<void>) {
    super(below);
    this.#leave = leave;
  }

  override async get(key: string): Promise<Entry | undefined> {
    return this.#open.get(key);
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    return this.#open.range(range, options);
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const commit = this.#open.commit(parts);
    this.#commits.begin();
    try {
      return await commit;
    } finally {
      this.#commits.end();
    }
  }

  override async *watch(range: KeyRange, options: WatchOptions): AsyncGenerator<WatchBatch, void> {
    const store = this.#open;
    const stop = new AbortController();
    const signals = [this.#closing.signal, ...(options.signal ? [options.signal] : [])];
    const forget = signals.map((signal) => onAbort(signal, () => stop.abort()));
    try {
      yield* store.watch(range, { ...options, signal: stop.signal });
    } finally {
      for (const each of forget) each();
    }
    if (!options.signal?.aborted) throw new StoreClosedError();
  }

  override async grant(ttlMs: number): Promise<Lease> {
    return this.#open.grant(ttlMs);
  }

  override async keepAlive(lease: LeaseId, keyCreatedAt?: Revision): Promise<void> {
    return this.#open.keepAlive(lease, keyCreatedAt);
  }

  override async revoke(lease: LeaseId, lostKey?: string): Promise<void> {
    return this.#open.revoke(lease, lostKey);
  }

  override close(): Promise<void> {
    this.#closed ??= this.#end();
    return this.#closed;
  }

  /** The shared store; throws if this user has closed its own. */
  get #open(): Store {
    if (this.#closing.signal.aborted) throw new StoreClosedError();
    return this.below;
  }

  async #end(): Promise<void> {
    this.#closing.abort();
    await this.#commits.drained();
    await this.#leave();
  }
}

/**
 * The store that keeps everything in memory, mainly for tests. {@link MemoryStorage} plays the
 * server: it holds the keys, their history and the leases. {@link MemoryStore} is a client of it,
 * and implements the `Store` interface.
 *
 * All guards are evaluated first, and the writes of the successful parts then share one new
 * revision.
 */
import { onAbort } from "../../base/async/aborted.ts";
import { type Clock, systemClock } from "../../base/time/clock.ts";
import { requireInteger, requireKnownKeys } from "../../base/values/options.ts";
import type { LeaseTime, LeaseTimes } from "../lease-times.ts";
import {
  type AllLimits,
  checkCommit,
  ETCD_LIMITS,
  LARGE_LIMITS,
  LEASE_TTL_MS_MAX,
  LEASE_TTL_MS_MIN,
  limitsOf,
  PAGE_BYTES,
  POSTGRES_LIMITS,
  RANGE_LIMIT_MAX,
} from "../limits.ts";
import { guardHolds, type Part, type Write } from "../part.ts";
import { inRange, type KeyRange, prefixRange, withoutValue } from "../range.ts";
import type {
  Entry,
  Lease,
  LeaseId,
  PartResult,
  RangeOptions,
  RangePage,
  Revision,
  Store,
  StoreLimits,
  WatchBatch,
  WatchOptions,
} from "../store.ts";
import { StoreClosedError } from "../store-errors.ts";
import { MemoryHistory } from "./history.ts";
import { LeaseTable } from "./lease-table.ts";

/** The time to live of a lease that a restore brings back. */
const ENDED_LEASE_MS = 15_000;

/** Called synchronously with each new revision, before anything else runs. */
export type ChangeListener = (batch: WatchBatch) => void;

/** Options of a memory storage. */
export interface MemoryStorageOptions {
  /** Decides when leases expire. Default: the real clock. */
  readonly clock?: Clock | undefined;
  /** Default: those of the embedded store. `{}` gives those of etcd. */
  readonly limits?: StoreLimits | undefined;
}

/**
 * The content of a store in memory; several clients may be opened on one storage.
 *
 * Everything happens synchronously within the call, so a program on an injected clock always runs
 * the same way. The data live in this thread only and end with it.
 */
export class MemoryStorage {
  readonly limits: AllLimits;
  readonly #history = new MemoryHistory();
  readonly #leases: LeaseTable;
  readonly #listeners = new Set<ChangeListener>();

  constructor(clock: Clock, limits: StoreLimits = LARGE_LIMITS) {
    this.limits = limitsOf({ limits });
    this.#leases = new LeaseTable(clock, (keys) => {
      this.#write(keys.map((key) => ({ op: "delete", key })));
    });
  }

  /** Opens a client. Closing it affects neither the data nor other clients. */
  open(): Store {
    return new MemoryStore(this);
  }

  get revision(): Revision {
    return this.#history.revision;
  }

  /** Reads and new watches below this revision are refused; 0 if never compacted. */
  get compactRevision(): Revision {
    return this.#history.compactRevision;
  }

  /** Every change since the last compaction, one batch per revision; oracles of tests replay it. */
  get log(): readonly WatchBatch[] {
    return this.#history.log;
  }

  /** Forgets the history below `revision`. Does nothing if that was done before. */
  compact(revision: Revision): void {
    this.#history.compact(requireInteger("revision", revision, 0, this.#history.revision));
  }

  /**
   * @internal For tests: loses all changes after `revision`, and goes on after `next`. Open clients
   * are not told; see `test/support/restorable.ts`.
   */
  restore(revision: Revision, next: Revision): void {
    this.#history.rollBack(revision);
    this.#history.skipTo(next);
    this.#leases.restore(this.#history.entries(prefixRange("")), ENDED_LEASE_MS);
  }

  get(key: string): Entry | undefined {
    return this.#history.get(key);
  }

  range(range: KeyRange, options: RangeOptions): RangePage {
    const limit = requireInteger("limit", options.limit ?? RANGE_LIMIT_MAX, 1, RANGE_LIMIT_MAX);
    const asked = options.revision ?? this.#history.revision;
    const revision = requireInteger("revision", asked, 1, Number.MAX_SAFE_INTEGER);
    const entries: Entry[] = [];
    let count = 0;
    let bytes = 0;
    for (const stored of this.#history.entries(range, revision)) {
      const entry = options.keysOnly ? withoutValue(stored) : stored;
      count += 1;
      if (count <= limit && bytes < PAGE_BYTES) entries.push(entry);
      else if (options.count !== true) break;
      bytes += entry.value.byteLength;
    }
    const page = { entries, revision, more: count > entries.length };
    return options.count === true ? { ...page, count } : page;
  }

  commit(parts: readonly Part[]): PartResult[] {
    checkCommit(parts, this.limits);
    const revisionBefore = this.#history.revision;
    const guardsHold = parts.map((part) =>
      part.guards.every((guard) => guardHolds(guard, this.#history.get(guard.key))),
    );
    const reads = parts.map((part, index) =>
      guardsHold[index] === true ? [] : (part.otherwise ?? []).map((key) => this.#history.get(key)),
    );
    const writes = parts.flatMap((part, index) => (guardsHold[index] === true ? part.writes : []));
    for (const write of writes) {
      if (write.op === "put" && write.lease !== undefined) this.#leases.require(write.lease);
    }
    this.#write(writes);
    const { revision } = this.#history;
    return guardsHold.map((applied, index) => ({
      applied,
      revision: applied ? revision : revisionBefore,
      reads: reads[index] ?? [],
    }));
  }

  grant(ttlMs: number): Lease {
    return this.#leases.grant(ttlMs);
  }

  keepAlive(lease: LeaseId): void {
    this.#leases.keepAlive(lease);
  }

  /** @internal */
  leaseTime(lease: LeaseId): LeaseTime | undefined {
    return this.#leases.timeOf(lease);
  }

  revoke(lease: LeaseId): void {
    this.#leases.revoke(lease);
  }

  /** The next changes of a range after a revision; `undefined` when there is nothing newer. */
  changes(range: KeyRange, after: Revision): WatchBatch | undefined {
    return this.#history.changes(range, after);
  }

  /** Calls `listener` with each new revision until the returned function is called. */
  listen(listener: ChangeListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #write(writes: readonly Write[]): void {
    for (const write of writes) {
      const before = this.#history.get(write.key)?.lease;
      if (before !== undefined) this.#leases.detach(before, write.key);
      if (write.op === "put" && write.lease !== undefined)
        this.#leases.attach(write.lease, write.key);
    }
    const batch = this.#history.apply(writes);
    if (batch !== undefined) for (const listener of [...this.#listeners]) listener(batch);
  }
}

/** Creates an empty {@link MemoryStorage}. */
export function createMemoryStorage(options: MemoryStorageOptions = {}): MemoryStorage {
  requireKnownKeys("createMemoryStorage", options, ["clock", "limits"]);
  const { limits = LARGE_LIMITS } = options;
  requireKnownKeys("limits", limits, Object.keys(LARGE_LIMITS));
  for (const [name, most] of Object.entries(limitsOf({ limits }))) {
    const known = name as keyof AllLimits;
    requireInteger(`limits.${name}`, most, ETCD_LIMITS[known], POSTGRES_LIMITS[known]);
  }
  return new MemoryStorage(options.clock ?? systemClock, limits);
}

/** Opens a store on a new, empty storage. */
export function openMemoryStore(options: MemoryStorageOptions = {}): Store {
  return createMemoryStorage(options).open();
}

/** A client of a {@link MemoryStorage}, which wraps its synchronous operations in promises. */
export class MemoryStore implements Store {
  readonly url: undefined;
  readonly hasLosslessWatches: boolean = true;
  readonly limits: AllLimits;
  /** @internal */
  readonly leaseTimes: LeaseTimes = {
    read: async (lease) => this.#storageIfOpen().leaseTime(lease),
  };
  readonly #storage: MemoryStorage;
  /** For each watch that waits for a change, the function that ends its wait. */
  readonly #waiting = new Set<() => void>();
  #closed = false;

  constructor(storage: MemoryStorage) {
    this.limits = storage.limits;
    this.#storage = storage;
  }

  async get(key: string): Promise<Entry | undefined> {
    return this.#storageIfOpen().get(key);
  }

  async range(range: KeyRange, options: RangeOptions = {}): Promise<RangePage> {
    return this.#storageIfOpen().range(range, options);
  }

  async commit(parts: readonly Part[]): Promise<PartResult[]> {
    return this.#storageIfOpen().commit(parts);
  }

  async *watch(range: KeyRange, { after, signal }: WatchOptions): AsyncIterable<WatchBatch> {
    let position = requireInteger("after", after, 0, Number.MAX_SAFE_INTEGER);
    while (signal?.aborted !== true) {
      const storage = this.#storageIfOpen();
      const batch =
        storage.changes(range, position) ?? (await this.#nextChange(range, position, signal));
      if (batch === undefined) continue;
      position = batch.revision;
      if (batch.events.length > 0) yield batch;
    }
  }

  async grant(ttlMs: number): Promise<Lease> {
    const storage = this.#storageIfOpen();
    return storage.grant(requireInteger("ttlMs", ttlMs, LEASE_TTL_MS_MIN, LEASE_TTL_MS_MAX));
  }

  async keepAlive(lease: LeaseId): Promise<void> {
    this.#storageIfOpen().keepAlive(lease);
  }

  async revoke(lease: LeaseId): Promise<void> {
    this.#storageIfOpen().revoke(lease);
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const end of this.#waiting) end();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #storageIfOpen(): MemoryStorage {
    if (this.#closed) throw new StoreClosedError();
    return this.#storage;
  }

  /**
   * Waits for the range's next change; `undefined` if the watch or the store ends first. The change
   * is captured when it happens, so a compaction right after it cannot remove it.
   */
  async #nextChange(
    range: KeyRange,
    after: Revision,
    signal: AbortSignal | undefined,
  ): Promise<WatchBatch | undefined> {
    const { promise, resolve } = Promise.withResolvers<WatchBatch | undefined>();
    const end = () => resolve(undefined);
    this.#waiting.add(end);
    const removeAbortListener = signal && onAbort(signal, end);
    const unlisten = this.#storage.listen(({ revision, events }) => {
      if (revision <= after) return;
      const inside = events.filter(({ key }) => inRange(range, key));
      if (inside.length > 0) resolve({ revision, events: inside });
    });
    try {
      return await promise;
    } finally {
      unlisten();
      this.#waiting.delete(end);
      removeAbortListener?.();
    }
  }
}

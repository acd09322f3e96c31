import type { Epochs } from "./epochs.ts";
import type { StoreInbox } from "./inbox.ts";
import type { LeaseTimes } from "./lease-times.ts";
import type { Part } from "./part.ts";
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
  StoreLimits,
  WatchBatch,
  WatchOptions,
} from "./store.ts";
import type { StoreConfig } from "./store-url.ts";
import type { StoreUpkeep } from "./upkeep.ts";

/**
 * The base class of store decorators. It forwards every call and property to the wrapped store,
 * `below`, so a subclass overrides only what it changes. `Store` documents the members.
 */
export class PassingStore implements Store {
  protected readonly below: Store;

  constructor(below: Store) {
    this.below = below;
  }

  /**
   * The driver at the bottom of all decorators. Caches use it as their key, so that all decorators
   * of one store share them.
   */
  get origin(): Store {
    return originOf(this.below);
  }

  get url(): string | undefined {
    return this.below.url;
  }

  get config(): StoreConfig | undefined {
    return this.below.config;
  }

  get limits(): StoreLimits | undefined {
    return this.below.limits;
  }

  get upkeep(): StoreUpkeep | undefined {
    return this.below.upkeep;
  }

  get inbox(): StoreInbox | undefined {
    return this.below.inbox;
  }

  /** @internal */
  get leaseTimes(): LeaseTimes | undefined {
    return this.below.leaseTimes;
  }

  /** @internal */
  get epochs(): Epochs | undefined {
    return this.below.epochs;
  }

  /** @internal */
  get hasLosslessWatches(): boolean | undefined {
    return this.below.hasLosslessWatches;
  }

  /** @internal */
  get hasFreshReads(): boolean | undefined {
    return this.below.hasFreshReads;
  }

  get(key: string): Promise<Entry | undefined> {
    return this.below.get(key);
  }

  range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    return this.below.range(range, options);
  }

  commit(parts: readonly Part[]): Promise<PartResult[]> {
    return this.below.commit(parts);
  }

  watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    return this.below.watch(range, options);
  }

  grant(ttlMs: number): Promise<Lease> {
    return this.below.grant(ttlMs);
  }

  keepAlive(lease: LeaseId, keyCreatedAt?: Revision): Promise<void> {
    return this.below.keepAlive(lease, keyCreatedAt);
  }

  revoke(lease: LeaseId, lostKey?: string): Promise<void> {
    return this.below.revoke(lease, lostKey);
  }

  close(): Promise<void> {
    return this.below.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** `store` without its decorators. */
export function originOf(store: Store): Store {
  return store instanceof PassingStore ? store.origin : store;
}

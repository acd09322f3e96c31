import { DriverEpochs } from "../../../src/store/epochs.ts";
import { withFreshReads } from "../../../src/store/fresh-reads.ts";
import { type KeyRange, keyRange } from "../../../src/store/range.ts";
import type { Entry, RangeOptions, RangePage, Revision, Store } from "../../../src/store/store.ts";

/** A store some of whose reads are old, as those of etcd 3.4 may be. */
export interface StaleStore {
  /** Wrapped as `openStore` wraps etcd's driver. */
  readonly store: Store;
  /** Without that wrapper. */
  readonly driver: Store;
  /**
   * Reads that begin with `prefix` show the store as of `revision`, until `fresh` is called or
   * `count` of them have been answered.
   */
  stale(prefix: string, revision: Revision, count?: number): void;
  fresh(): void;
  /** How many old answers there were. */
  readonly staleReads: number;
}

/** Puts old reads between a caller and `inner`. */
export function createStaleStore(inner: Store): StaleStore {
  let prefix = "";
  let revision: Revision = 0;
  let staleReads = 0;
  let staleReadsMax = 0;
  const range = (asked: KeyRange, options: RangeOptions = {}): Promise<RangePage> => {
    const old = staleReads < staleReadsMax && asked.start.startsWith(prefix);
    if (!old || options.revision !== undefined) return inner.range(asked, options);
    staleReads += 1;
    return inner.range(asked, { ...options, revision });
  };
  const get = async (key: string): Promise<Entry | undefined> =>
    (await range(keyRange(key), { limit: 1 })).entries[0];
  const driver: Store = {
    url: inner.url,
    epochs: new DriverEpochs(async () => {}),
    get,
    range,
    commit: (parts) => inner.commit(parts),
    watch: (watched, options) => inner.watch(watched, options),
    grant: (ttlMs) => inner.grant(ttlMs),
    keepAlive: (lease) => inner.keepAlive(lease),
    revoke: (lease) => inner.revoke(lease),
    close: () => inner.close(),
    [Symbol.asyncDispose]: () => inner.close(),
  };
  return {
    store: withFreshReads(driver),
    driver,
    stale: (start, at, count = Number.POSITIVE_INFINITY) => {
      prefix = start;
      revision = at;
      staleReadsMax = staleReads + count;
    },
    fresh: () => {
      staleReadsMax = 0;
    },
    get staleReads() {
      return staleReads;
    },
  };
}

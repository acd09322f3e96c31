/** A world's store that goes back in time, with a driver that keeps the rules of `epochs.ts`. */
import { onAbort } from "../../src/base/async/aborted.ts";
import { DriverEpochs, type Epochs, type ProofVerdict } from "../../src/store/epochs.ts";
import { withFreshReads } from "../../src/store/fresh-reads.ts";
import { createGroupCommitStore } from "../../src/store/group-commit-store.ts";
import type { Part } from "../../src/store/part.ts";
import { PassingStore } from "../../src/store/passing-store.ts";
import type { KeyRange } from "../../src/store/range.ts";
import { createResolvingStore } from "../../src/store/resolving-store.ts";
import type { LeaseId, RangeOptions, Store, WatchOptions } from "../../src/store/store.ts";
import { StoreUnavailableError } from "../../src/store/store-errors.ts";
import type { World } from "./world.ts";

/** How the store comes back. */
export interface Restore {
  /** What the processes find out. Default `lost`. */
  readonly verdict?: Exclude<ProofVerdict, "kept">;
  /** Revisions repeat, as after a plain restore of etcd. Default: they jump ahead. */
  readonly repeats?: boolean;
  /** For how long the store is away first. */
  readonly outageMs?: number;
}

/** Pass `decorate` to `world.app`. All changes between `mark()` and `back()` are lost. */
export function restorable(world: World) {
  const clients: Client[] = [];
  let marked = 0;
  return {
    decorate: (store: Store): Store => {
      const client = new Client(store, () => world.storage.revision);
      clients.push(client);
      return createGroupCommitStore(createResolvingStore(withFreshReads(client), world), world);
    },
    mark: (): void => {
      marked = world.storage.revision;
    },
    back: async ({ verdict = "lost", repeats = false, outageMs = 0 }: Restore = {}) => {
      for (const client of clients) client.isAway = true;
      if (outageMs > 0) await world.clock.advance(outageMs);
      world.storage.restore(marked, repeats ? marked : world.storage.revision + 100);
      for (const client of clients) client.comeBack(verdict);
      await world.clock.settle();
    },
  };
}

class Client extends PassingStore {
  isAway = false;
  readonly #epochs = new DriverEpochs(async () => this.#requireUp());
  readonly #revision: () => number;

  constructor(below: Store, revision: () => number) {
    super(below);
    this.#revision = revision;
  }

  override get epochs(): Epochs {
    return this.#epochs;
  }

  comeBack(verdict: ProofVerdict): void {
    this.isAway = false;
    this.#epochs.settle(verdict, this.#revision());
  }

  override async get(key: string) {
    this.#requireUp();
    return this.below.get(key);
  }

  override async range(range: KeyRange, options?: RangeOptions) {
    this.#requireUp();
    return this.below.range(range, options);
  }

  override async commit(parts: readonly Part[]) {
    this.#requireUp();
    return this.below.commit(parts);
  }

  override async grant(ttlMs: number) {
    this.#requireUp();
    return this.below.grant(ttlMs);
  }

  override async keepAlive(lease: LeaseId) {
    this.#requireUp();
    return this.below.keepAlive(lease);
  }

  override async revoke(lease: LeaseId) {
    this.#requireUp();
    return this.below.revoke(lease);
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    const { ended } = this.#epochs.current;
    const over = new AbortController();
    const signals = [ended, ...(options.signal ? [options.signal] : [])];
    const forget = signals.map((signal) => onAbort(signal, () => over.abort()));
    try {
      for await (const batch of this.below.watch(range, { ...options, signal: over.signal })) {
        if (!this.isAway && !ended.aborted) yield batch;
      }
    } finally {
      for (const each of forget) each();
    }
    if (!options.signal?.aborted) ended.throwIfAborted();
  }

  #requireUp(): void {
    if (this.isAway) throw new StoreUnavailableError("The store is away.", "no");
  }
}

import { ObservedStore } from "../../src/store/observed-store.ts";
import type { Write } from "../../src/store/part.ts";
import type { Revision, Store } from "../../src/store/store.ts";
import type { World } from "./world.ts";

/** What etcd stores with each version of a key. */
const OVERHEAD_BYTES = 100;
/** etcd's figures lag behind its writes. */
const LAG_MS = 100;

/** Gives the storage of a world a quota, and counts its records and their history as etcd does. */
export class SmallQuota {
  quotaBytes: number;
  /** What other programs have stored. */
  foreignBytes = 0;
  /** The size of the file. Default: that of its content. */
  fileBytes: number | undefined;
  /** The largest share of the quota that was ever in use. */
  peak = 0;
  /** The keys of all applied writes, in order. */
  readonly written: string[] = [];
  /** The revisions of all compactions. */
  readonly compactions: Revision[] = [];
  readonly #world: World;
  readonly #sizes = new Map<string, number>();
  #history: { readonly revision: Revision; readonly bytes: number }[] = [];
  #recent: { readonly at: number; readonly bytes: number }[] = [];
  #ownBytes = 0;

  constructor(world: World, quotaBytes: number) {
    this.#world = world;
    this.quotaBytes = quotaBytes;
  }

  get share(): number {
    return (this.#ownBytes + this.foreignBytes) / this.quotaBytes;
  }

  /** Lets other programs store or free so much that this share of the quota is in use. */
  fillTo(share: number): void {
    this.foreignBytes = share * this.quotaBytes - this.#ownBytes;
  }

  /** For the option `decorate` of `world.app`. */
  readonly decorate = (store: Store): Store => {
    const upkeep = { compact: async (to: Revision) => this.#compact(to), usage: this.#usage };
    return new ObservedStore(Object.assign(store, { upkeep }), (parts) => (results) => {
      for (const [index, { applied, revision }] of results.entries()) {
        if (applied) for (const write of parts[index]?.writes ?? []) this.#apply(write, revision);
      }
    });
  };

  readonly #usage = async () => {
    this.#recent = this.#recent.filter(({ at }) => at > this.#world.clock.monotonic() - LAG_MS);
    const usedBytes = this.#ownBytes + this.foreignBytes - sumOf(this.#recent);
    return { usedBytes, fileBytes: this.fileBytes ?? usedBytes, quotaBytes: this.quotaBytes };
  };

  #apply(write: Write, revision: Revision): void {
    if (write.op === "put") this.#store(write.key, write.value.byteLength, revision);
    else if (this.#sizes.has(write.key)) this.#store(write.key, undefined, revision);
  }

  /** Adds a version of a key, or its tombstone. The version before it becomes history. */
  #store(key: string, valueBytes: number | undefined, revision: Revision): void {
    const bytes = OVERHEAD_BYTES + key.length + (valueBytes ?? 0);
    const tombstone = valueBytes === undefined ? bytes : 0;
    this.#history.push({ revision, bytes: (this.#sizes.get(key) ?? 0) + tombstone });
    if (tombstone) this.#sizes.delete(key);
    else this.#sizes.set(key, bytes);
    this.#recent.push({ at: this.#world.clock.monotonic(), bytes });
    this.#ownBytes += bytes;
    this.peak = Math.max(this.peak, this.share);
    this.written.push(key);
  }

  #compact(to: Revision): void {
    this.compactions.push(to);
    this.#world.storage.compact(to);
    this.#ownBytes -= sumOf(this.#history.filter(({ revision }) => revision <= to));
    this.#history = this.#history.filter(({ revision }) => revision > to);
  }
}

function sumOf(items: readonly { readonly bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}

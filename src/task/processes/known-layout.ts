/**
 * Remembers each store's `meta` record as this process has last read it. So code that creates tasks
 * knows without a read whether the store's layout has seeds (`steps/seeds.ts`).
 */
import { originOf } from "../../store/passing-store.ts";
import type { Store } from "../../store/store.ts";
import { SEED_LAYOUT } from "../records/meta.ts";
import type { MetaRecord } from "../records/records.ts";

const metaByStore = new WeakMap<Store, MetaRecord>();

/** Remembers `meta` for a store. `originOf` unwraps the store, so all its wrappers share it. */
export function noteLayout(store: Store, meta: MetaRecord): void {
  metaByStore.set(originOf(store), meta);
}

/**
 * The store's random salt for seeds; `undefined` if its layout has no seeds. Workers and Beats
 * watch the layout. A task that they create before they notice an upgrade has no seed, like the
 * tasks from before the upgrade.
 */
export function saltOf(store: Store): string | undefined {
  const meta = metaByStore.get(originOf(store));
  return meta && meta.schema >= SEED_LAYOUT ? (meta.salt ?? String(meta.createdAt)) : undefined;
}

/** Whether the tasks that etask creates in this store get seeds. */
export function usesSeeds(store: Store): boolean {
  return saltOf(store) !== undefined;
}

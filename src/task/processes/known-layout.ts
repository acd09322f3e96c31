/** Caches each store's layout version (`records/meta.ts`), as this process has last read it. */
import { originOf } from "../../store/passing-store.ts";
import type { Store } from "../../store/store.ts";
import { SEED_LAYOUT } from "../records/meta.ts";
import type { MetaRecord } from "../records/records.ts";

const known = new WeakMap<Store, MetaRecord>();

/** Records `meta` for every view of a store. */
export function noteLayout(store: Store, meta: MetaRecord): void {
  known.set(originOf(store), meta);
}

/**
 * The store's random salt, if the tasks that etask creates there get seeds (`steps/seeds.ts`).
 * Workers and Beats watch the layout. A task that is created before they notice an upgrade has no
 * seed, like those from before it.
 */
export function saltOf(store: Store): string | undefined {
  const meta = known.get(originOf(store));
  return meta && meta.schema >= SEED_LAYOUT ? (meta.salt ?? String(meta.createdAt)) : undefined;
}

/** Whether the tasks that etask creates in this store get seeds. */
export function usesSeeds(store: Store): boolean {
  return saltOf(store) !== undefined;
}

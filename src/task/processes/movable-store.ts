/**
 * Stops a process from writing to a store whose data `etask store copy` has moved elsewhere. Such a
 * write would succeed, but nobody would read it.
 *
 * The move is recorded in the old store as a special layout, which the `LayoutMonitor` reads. For
 * an ordinary layout that is too new, only enqueues are refused. After a move a signal or a cancel
 * would be lost too, so every commit must be refused.
 */
import type { Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { StoreMovedError } from "../records/meta.ts";
import type { LayoutMonitor } from "./layout-monitor.ts";

/**
 * Wraps a store so that it refuses commits once it has moved. Only an embedded store can move, and
 * there the check costs no round trip. Any other store is returned as it is.
 */
export function refusingOnceMoved(store: Store, layout: LayoutMonitor): Store {
  return store.url?.startsWith("embedded:") ? new MovableStore(store, layout) : store;
}

class MovableStore extends PassingStore {
  readonly #layout: LayoutMonitor;

  constructor(below: Store, layout: LayoutMonitor) {
    super(below);
    this.#layout = layout;
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    const { error, isStale } = this.#layout;
    if (error instanceof StoreMovedError) return Promise.reject(error);
    // Another layout error does not stop commits. Without an error, the last check must be recent.
    if (error || !isStale) return this.below.commit(parts);
    return this.#layout.refresh().then(() => this.commit(parts));
  }
}

import type { Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { StoreMovedError } from "../records/meta.ts";
import type { LayoutMonitor } from "./layout-monitor.ts";

/**
 * A store that refuses commits once it has moved. A newer layout stops only enqueues, but after a
 * move a signal or a cancel would be lost too. Only an embedded store can move, and there the check
 * costs no round trip; any other is returned as it is.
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
    if (error || !isStale) return this.below.commit(parts);
    return this.#layout.refresh().then(() => this.commit(parts));
  }
}

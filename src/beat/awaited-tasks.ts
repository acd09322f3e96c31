/**
 * Tells the Beat at once when a task that a deferred run waits for has changed. The run is also
 * checked regularly (`leftovers.ts`), so a watch that fails or finds no room only costs time.
 */
import { firstChange, untilKeys } from "../coordination/until-keys.ts";
import { keyRange } from "../store/range.ts";
import type { Revision, Store } from "../store/store.ts";
import { taskKey } from "../task/keys/keyspace.ts";

const WATCHES_MAX = 256;

interface Watch {
  readonly awaited: string;
  readonly stop: AbortController;
}

/** Watches one task for each deferred run. */
export class AwaitedTasks {
  readonly #store: Store;
  readonly #changed: (run: string) => void;
  readonly #watches = new Map<string, Watch>();

  constructor(store: Store, changed: (run: string) => void) {
    this.#store = store;
    this.#changed = changed;
  }

  /** Reports `run` once, at the first change of the state of task `awaited` after a revision. */
  watch(run: string, awaited: string, after: Revision): void {
    if (this.#watches.get(run)?.awaited === awaited) return;
    this.forget(run);
    if (this.#watches.size >= WATCHES_MAX) return;
    const watch = { awaited, stop: new AbortController() };
    this.#watches.set(run, watch);
    const wait = { after, signal: watch.stop.signal };
    const ended = (hasChanged: boolean) => {
      if (this.#watches.get(run) !== watch) return;
      this.forget(run);
      if (hasChanged) this.#changed(run);
    };
    untilKeys(this.#store, [keyRange(taskKey(awaited, "state"))], wait, firstChange).then(
      (change) => ended(change !== undefined),
      () => ended(false),
    );
  }

  forget(run: string): void {
    this.#watches.get(run)?.stop.abort();
    this.#watches.delete(run);
  }

  forgetAll(): void {
    for (const run of [...this.#watches.keys()]) this.forget(run);
  }
}

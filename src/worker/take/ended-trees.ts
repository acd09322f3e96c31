/**
 * Remembers workflows that have ended, so that their remaining steps do not delay other tasks.
 *
 * The store refuses to take such a step, and the Beat will cancel it soon. Thousands of them may be
 * ahead of the next task, so after one refusal this worker skips the steps of the same tree that
 * were waiting by then. Later ones may belong to a new run. Every {@link POLL_MS} it checks whether
 * the tree is still over.
 */

import { inLanes } from "../../base/async/lanes.ts";
import { pause, type Runtime } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { endedBy } from "../../broker/moves/over.ts";
import type { HeldBack, ReadyEntry } from "../../broker/moves/take.ts";
import type { Revision, Store } from "../../store/store.ts";
import { idOfOverKey, overKey } from "../../task/keys/step-keys.ts";
import { isDeferred } from "../../task/records/current.ts";
import { stoppedBy } from "../../task/steps/above.ts";

const POLL_MS = 250;

/** Context of {@link EndedTrees}. */
interface EndedTreesDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  /** Called when skipped steps may start again: everything that waits must be read afresh. */
  rescan(): void;
  readonly deferredRuns: { note(id: string): void };
}

/** The ended trees that this worker knows. */
export class EndedTrees {
  readonly #deps: EndedTreesDeps;
  /** By the id of the task at its top, the last revision at which each tree was over. */
  readonly #known = new Map<string, Revision>();
  readonly #wakeup = new Wakeup();

  constructor(deps: EndedTreesDeps) {
    this.#deps = deps;
  }

  /** Whether a task above this one was over while it was waiting. */
  has({ record, modRevision }: Pick<ReadyEntry, "record" | "modRevision">): boolean {
    if (this.#known.size === 0 || !record.parent) return false;
    return stoppedBy(record, record).some((id) => modRevision <= (this.#known.get(id) ?? 0));
  }

  /** Notes those refused takes whose reason was an ended task above. */
  refused(heldBack: readonly HeldBack[]): void {
    for (const { over, revision } of heldBack) {
      if (over) this.#known.set(idOfOverKey(over.key), revision);
    }
    if (this.#known.size > 0) this.#wakeup.wake();
  }

  /** Checks the known trees until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { runtime, rescan } = this.#deps;
    while (!signal.aborted) {
      if (this.#known.size === 0) await this.#wakeup.wait(signal);
      const ids = [...this.#known.keys()];
      const over = await inLanes(ids, (id) => this.#isOver(id));
      const others = ids.filter((_, index) => !over[index]);
      for (const id of others) this.#known.delete(id);
      if (others.length > 0) rescan();
      await pause(runtime, POLL_MS, signal);
    }
  }

  async #isOver(id: string): Promise<boolean> {
    const { store } = this.#deps;
    const key = await store.get(overKey(id));
    const over = key && (await endedBy(store, key));
    if (isDeferred(over?.state)) this.#deps.deferredRuns.note(id);
    return over !== undefined;
  }
}

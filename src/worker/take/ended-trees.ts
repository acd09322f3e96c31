/**
 * Remembers workflows that have ended or are being cancelled, so that their remaining steps do not
 * delay other tasks.
 *
 * The store refuses to take such a step, and the Beat will cancel it soon. Thousands of them may be
 * ahead of the next task, so after one refusal this worker skips the steps of the same tree that
 * were waiting by then. Later ones may belong to a new run. A *tree* is a workflow with all tasks
 * below it. This file watches the keys that say whether it is still ended or cancelled.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { endedBy } from "../../broker/moves/over.ts";
import type { HeldBack, ReadyEntry } from "../../broker/moves/take.ts";
import { keyRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { LEADER_KEY, taskKey } from "../../task/keys/keyspace.ts";
import { overKey } from "../../task/keys/step-keys.ts";
import { AwaitedKeys, awaitedKeyOf } from "../../task/read/awaited-keys.ts";
import { isDeferred } from "../../task/records/current.ts";
import { idOfStopKey, stoppedBy } from "../../task/steps/above.ts";

const PAUSE_MS = 250;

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
  readonly #endedAt = new Map<string, Revision>();
  readonly #due = new Set<string>();
  readonly #wakeup = new Wakeup();

  constructor(deps: EndedTreesDeps) {
    this.#deps = deps;
  }

  /** Whether a task above this one was over while it was waiting. */
  has({ record, modRevision }: Pick<ReadyEntry, "record" | "modRevision">): boolean {
    if (this.#endedAt.size === 0 || !record.parent) return false;
    return stoppedBy(record, record).some((id) => modRevision <= (this.#endedAt.get(id) ?? 0));
  }

  /** Notes those refused takes whose reason was an ended task above. */
  refused(heldBack: readonly HeldBack[]): void {
    for (const { over, revision } of heldBack) {
      if (!over) continue;
      const id = idOfStopKey(over.key);
      this.#endedAt.set(id, revision);
      this.#checkSoon(id);
    }
  }

  /** Checks the known trees until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { store, runtime, rescan } = this.#deps;
    await using awaited = new AwaitedKeys(store, runtime, (id) => this.#checkSoon(id));
    for (const id of this.#endedAt.keys()) this.#checkSoon(id);
    while (!signal.aborted) {
      await this.#wakeup.wait(signal);
      const ids = [...this.#due].filter((id) => this.#endedAt.has(id));
      this.#due.clear();
      const over = await mapConcurrent(ids, (id) => this.#watchIfOver(id, awaited));
      const others = ids.filter((_, index) => !over[index]);
      for (const id of others) {
        this.#endedAt.delete(id);
        awaited.delete(id);
      }
      if (others.length > 0) rescan();
      await pause(runtime, PAUSE_MS, signal);
    }
  }

  #checkSoon(id: string): void {
    this.#due.add(id);
    this.#wakeup.wake();
  }

  async #watchIfOver(id: string, awaited: AwaitedKeys): Promise<boolean> {
    const { store, deferredRuns } = this.#deps;
    // The cancel is read first, because the task's end replaces it by the other key.
    const cancel = await store.range(keyRange(taskKey(id, "cancel")));
    if (cancel.entries[0]) {
      awaited.set(id, [cancel.entries[0].key], cancel.revision);
      return true;
    }
    const { entries, revision } = await store.range(keyRange(overKey(id)));
    const over = entries[0] && (await endedBy(store, entries[0]));
    if (!over) return false;
    const keys = [overKey(id), ...(over.task ? [awaitedKeyOf(id)] : [])];
    if (isDeferred(over.state)) {
      deferredRuns.note(id);
      // If the leader goes, this worker has to start the run.
      if (await store.get(LEADER_KEY)) keys.push(LEADER_KEY);
    }
    awaited.set(id, keys, Math.min(revision, over.readRevision));
    return true;
  }
}

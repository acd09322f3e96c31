/**
 * Keeps the leftover steps of an ended workflow from delaying other tasks.
 *
 * When a workflow ends or is being cancelled, the child tasks of its steps may still wait in their
 * queues. The store refuses every take of them, and the Beat will cancel them soon. Thousands may
 * be ahead of the next useful task. So after one refusal, this worker skips all tasks of that tree:
 * the workflow and all tasks below it. It skips only tasks that were waiting by then, because later
 * ones may belong to a new run.
 *
 * An ended tree is marked in the store by the workflow's cancel request or by its `over/` key.
 * This file watches those keys. When they are gone, it drops the tree and has the queues read
 * again. A workflow whose new run is deferred until its old tasks have ended is passed on to
 * `deferredRuns`, which starts that run if no Beat leads.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { verifyOrDeleteStopKey } from "../../broker/moves/stop-keys.ts";
import type { HeldBack, ReadyEntry } from "../../broker/moves/take.ts";
import { keyRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { LEADER_KEY, taskKey } from "../../task/keys/keyspace.ts";
import { treeStopKey } from "../../task/keys/step-keys.ts";
import { AwaitedKeys, awaitedKeyOf } from "../../task/read/awaited-keys.ts";
import { isDeferred } from "../../task/records/current.ts";
import { idOfStopKey, stoppedBy } from "../../task/steps/above.ts";

/** The pause between two rounds of checks. */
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
  /** By the id of its workflow, the last revision at which each tree was found ended. */
  readonly #endedAt = new Map<string, Revision>();
  readonly #toCheck = new Set<string>();
  readonly #wakeup = new Wakeup();

  constructor(deps: EndedTreesDeps) {
    this.#deps = deps;
  }

  /** Whether to skip a waiting task: it was queued before an ancestor was found ended. */
  shouldSkip({ record, modRevision }: Pick<ReadyEntry, "record" | "modRevision">): boolean {
    if (this.#endedAt.size === 0 || !record.parent) return false;
    const ancestorIds = stoppedBy(record, record);
    return ancestorIds.some((id) => modRevision <= (this.#endedAt.get(id) ?? 0));
  }

  /** Given some refused takes, remembers the trees of those that an ended ancestor has caused. */
  noteRefusals(heldBack: readonly HeldBack[]): void {
    for (const { stopKey, revision } of heldBack) {
      if (!stopKey) continue;
      const id = idOfStopKey(stopKey.key);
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
      const ids = [...this.#toCheck].filter((id) => this.#endedAt.has(id));
      this.#toCheck.clear();
      const isEnded = await mapConcurrent(ids, (id) => this.#watchIfEnded(id, awaited));
      const resumedIds = ids.filter((_, index) => !isEnded[index]);
      for (const id of resumedIds) {
        this.#endedAt.delete(id);
        awaited.delete(id);
      }
      if (resumedIds.length > 0) rescan();
      await pause(runtime, PAUSE_MS, signal);
    }
  }

  #checkSoon(id: string): void {
    this.#toCheck.add(id);
    this.#wakeup.wake();
  }

  /** Returns whether a tree is still ended. If so, watches the keys that would change this. */
  async #watchIfEnded(id: string, awaited: AwaitedKeys): Promise<boolean> {
    const { store, deferredRuns } = this.#deps;
    // The cancel request is read first, because the workflow's end replaces it by the `over/` key.
    // In the other order, both reads could miss.
    const cancel = await store.range(keyRange(taskKey(id, "cancel")));
    if (cancel.entries[0]) {
      awaited.set(id, [cancel.entries[0].key], cancel.revision);
      return true;
    }
    const { entries, revision } = await store.range(keyRange(treeStopKey(id)));
    const endedRun = entries[0] && (await verifyOrDeleteStopKey(store, entries[0]));
    if (!endedRun) return false;
    const keys = [treeStopKey(id)];
    // While the workflow exists, its own state can change too, as by a manual retry.
    if (endedRun.task) keys.push(awaitedKeyOf(id));
    if (isDeferred(endedRun.state)) {
      deferredRuns.note(id);
      // The leading Beat starts the deferred run. If that Beat goes, this worker has to.
      if (await store.get(LEADER_KEY)) keys.push(LEADER_KEY);
    }
    awaited.set(id, keys, Math.min(revision, endedRun.readRevision));
    return true;
  }
}

/**
 * Starts deferred tasks while no Beat leads. A task is deferred when its new run, as after a manual
 * retry, waits for the child tasks of the previous run to end (`broker/retry/deferral.ts`).
 * Normally the leading Beat cancels those children and starts the new run.
 *
 * A worker calls `note` when it comes across such a task: it has deferred the task itself, has
 * ended one of the old children, or was not allowed to start one. The loop in `run` then does the
 * Beat's work for the noted tasks. If a Beat leads, it drops them instead.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { pause } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { cancelSteps } from "../../broker/moves/cancel-steps.ts";
import { startDeferred } from "../../broker/retry/deferral.ts";
import type { MissingSince } from "../../broker/retry/missing-hooks.ts";
import type { Store } from "../../store/store.ts";
import { AwaitedKeys, awaitedKeyOf } from "../../task/read/awaited-keys.ts";
import { readLeader } from "../../task/read/live-agents.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { isDeferred } from "../../task/records/current.ts";

const PAUSE_MS = 250;

/** The deferred runs that a worker has met. */
export class DeferredRuns {
  readonly #store: Store;
  readonly #runtime: Runtime;
  /** The noted tasks by id. The value says since when no worker can run a hook that they await. */
  readonly #runs = new Map<string, MissingSince>();
  /** The tasks to check in the next iteration. Others are noted again when their keys change. */
  readonly #toCheck = new Set<string>();
  readonly #wakeup = new Wakeup();

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /** Notes a task that may be deferred. */
  note(id: string): void {
    if (!this.#runs.has(id)) this.#runs.set(id, new Map());
    this.#toCheck.add(id);
    this.#wakeup.wake();
  }

  /** Works until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    // Watches the keys for which each task waits, and calls back when one of them changes.
    await using awaited = new AwaitedKeys(this.#store, this.#runtime, (id) => this.note(id));
    for (const id of this.#runs.keys()) this.#toCheck.add(id);
    while (!signal.aborted) {
      if (this.#toCheck.size === 0) await this.#wakeup.wait(signal);
      else if (await readLeader(this.#store)) {
        for (const id of this.#runs.keys()) awaited.delete(id);
        this.#runs.clear();
        this.#toCheck.clear();
      } else {
        await mapConcurrent([...this.#toCheck], (id) => this.#tryStart(id, awaited));
        await pause(this.#runtime, PAUSE_MS, signal);
      }
    }
  }

  async #tryStart(id: string, awaited: AwaitedKeys): Promise<void> {
    this.#toCheck.delete(id);
    const task = await readTask(this.#store, id);
    if (!task || !isDeferred(task.state)) {
      // The task needs nothing more, unless it was noted again during the read.
      if (!this.#toCheck.has(id)) this.#runs.delete(id);
      return awaited.delete(id);
    }
    // Cancel the old children. The generator works in chunks, so run it to its end.
    for await (const _chunk of cancelSteps(this.#store, this.#runtime, task));
    const missingSince = this.#runs.get(id) ?? new Map();
    const waits = await startDeferred(this.#store, this.#runtime.clock, task, missingSince);
    // Poll if a watch of keys cannot tell when to go on. The next check drops a started task.
    if (waits === "started" || !waits.keys || waits.needsWorkers) this.#toCheck.add(id);
    else awaited.set(id, [awaitedKeyOf(id), ...waits.keys], task.readRevision);
  }
}

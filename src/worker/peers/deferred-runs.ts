/**
 * A run is *deferred* while it waits for the tasks of its previous run to end, as after a manual
 * retry (`broker/retry/deferral.ts`). The Beat normally starts it; this loop does while none leads.
 * A worker learns of one when it defers it, ends one of its old tasks, or is refused their take.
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
  readonly #runs = new Map<string, MissingSince>();
  /** The runs to check in the next iteration. The others wait for keys to change. */
  readonly #due = new Set<string>();
  readonly #wakeup = new Wakeup();

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /** Notes a task that may be deferred. */
  note(id: string): void {
    if (!this.#runs.has(id)) this.#runs.set(id, new Map());
    this.#due.add(id);
    this.#wakeup.wake();
  }

  /** Works until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    await using awaited = new AwaitedKeys(this.#store, this.#runtime, (id) => this.note(id));
    for (const id of this.#runs.keys()) this.#due.add(id);
    while (!signal.aborted) {
      if (this.#due.size === 0) await this.#wakeup.wait(signal);
      else if (await readLeader(this.#store)) {
        for (const id of this.#runs.keys()) awaited.delete(id);
        this.#runs.clear();
        this.#due.clear();
      } else {
        await mapConcurrent([...this.#due], (id) => this.#advance(id, awaited));
        await pause(this.#runtime, PAUSE_MS, signal);
      }
    }
  }

  async #advance(id: string, awaited: AwaitedKeys): Promise<void> {
    this.#due.delete(id);
    const task = await readTask(this.#store, id);
    if (!task || !isDeferred(task.state)) {
      if (!this.#due.has(id)) this.#runs.delete(id);
      return awaited.delete(id);
    }
    for await (const _chunk of cancelSteps(this.#store, this.#runtime, task));
    const missingSince = this.#runs.get(id) ?? new Map();
    const waits = await startDeferred(this.#store, this.#runtime.clock, task, missingSince);
    if (waits === "started" || !waits.keys || waits.needsWorkers) this.#due.add(id);
    else awaited.set(id, [awaitedKeyOf(id), ...waits.keys], task.readRevision);
  }
}

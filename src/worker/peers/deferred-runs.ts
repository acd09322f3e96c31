/**
 * Starts deferred runs (`broker/retry/deferral.ts`) while no Beat leads. A worker learns
 * of such a run when it defers one, ends one of its old tasks, or is refused the take of one.
 */

import { inLanes } from "../../base/async/lanes.ts";
import type { Runtime } from "../../base/async/loop.ts";
import { pause } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { cancelSteps } from "../../broker/moves/cancel-steps.ts";
import { startDeferred } from "../../broker/retry/deferral.ts";
import type { MissingSince } from "../../broker/retry/missing-hooks.ts";
import type { Store } from "../../store/store.ts";
import { readLeader } from "../../task/read/live-agents.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { isDeferred } from "../../task/records/current.ts";

const POLL_MS = 250;

/** The deferred runs that a worker has met. */
export class DeferredRuns {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #runs = new Map<string, MissingSince>();
  readonly #wakeup = new Wakeup();

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /** Notes a task that may be deferred. */
  note(id: string): void {
    if (!this.#runs.has(id)) this.#runs.set(id, new Map());
    this.#wakeup.wake();
  }

  /** Works until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#runs.size === 0) await this.#wakeup.wait(signal);
      else if (await readLeader(this.#store)) this.#runs.clear();
      else {
        await inLanes([...this.#runs], (run) => this.#advance(...run));
        await pause(this.#runtime, POLL_MS, signal);
      }
    }
  }

  async #advance(id: string, missingSince: MissingSince): Promise<void> {
    const [store, runtime] = [this.#store, this.#runtime];
    const task = await readTask(store, id);
    if (!task || !isDeferred(task.state)) return void this.#runs.delete(id);
    for await (const _chunk of cancelSteps(store, runtime, task));
    await startDeferred(store, runtime.clock, task, missingSince);
  }
}

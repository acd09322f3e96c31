/**
 * An agent's side of a drain. An operator drains a node so that it finishes its calls and gets no
 * new ones, except those of tasks with the option `whileDrained`.
 *
 * While it is drained, the agent's key shows no free slots, so the Beat does not queue the ordinary
 * tasks that wait for it. The key also shows whether the last call has ended, and how many
 * `whileDrained` tasks the agent would accept. Each write of it makes the Beat look for those.
 *
 * The agent reads `whileDrained` from the stored task, so that it works with any calling worker.
 */
import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { untilOver, within } from "../../base/async/within.ts";
import type { Revision, Store } from "../../store/store.ts";
import { runsWhileDrained } from "../../task/nodes/nodes.ts";

/**
 * Minimum interval between writes of the key. Each write may bring back a task that was just
 * refused, so without a pause the two would form a busy loop.
 */
const PAUSE_MS = 100;
const READ_MS = 5_000;

/** Publishes the state of a drain, and knows which tasks are exempt from it. */
export class AgentDrain {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #wakeup = new Wakeup();

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /**
   * Whether a task has `whileDrained`, according to a read that is no older than the revision
   * `since`. False if the store does not answer in time.
   */
  async exempts(task: string, since: Revision = 0): Promise<boolean> {
    const answer = runsWhileDrained(this.#store, task, since).catch(() => false);
    return (await within(answer, { ms: READ_MS, clock: this.#runtime.clock })) ?? false;
  }

  /** Call this when the state of the drain has changed: {@link run} then publishes it soon. */
  changed(): void {
    this.#wakeup.wake();
  }

  /** Calls `publish` after each change, until `signal` aborts. Never rejects. */
  run(publish: () => Promise<void>, signal: AbortSignal): Promise<void> {
    return runLoop("drain", this.#runtime, signal, async () => {
      while (!signal.aborted) {
        await this.#wakeup.wait(signal);
        if (signal.aborted) return;
        await publish().catch((error: unknown) => {
          // `runLoop` restarts this loop after the error, and the write must then be repeated.
          this.changed();
          throw error;
        });
        await untilOver({ ms: PAUSE_MS, clock: this.#runtime.clock, signals: [signal] });
      }
    });
  }
}

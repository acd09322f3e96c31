/**
 * An agent's side of a drain, in which its node finishes its calls and gets no new ones.
 *
 * The key of a drained agent says `free: 0`, so no Beat releases ordinary tasks for it. It also
 * says whether the last call has ended, and how many tasks with `whileDrained` the agent would
 * accept. Each write of the key makes the Beat look for such tasks (`beat/callers.ts`).
 *
 * The option is read from the task's spec, so it works whichever version the calling worker has.
 */
import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { untilOver, within } from "../../base/async/within.ts";
import type { Revision, Store } from "../../store/store.ts";
import { runsWhileDrained } from "../../task/nodes/nodes.ts";

/** Minimum interval between writes, because a refused call would come back at once. */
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

  /** Whether a task has `whileDrained`. False if the store does not answer in time. */
  async exempts(task: string, since: Revision = 0): Promise<boolean> {
    const answer = runsWhileDrained(this.#store, task, since).catch(() => false);
    return (await within(answer, { ms: READ_MS, clock: this.#runtime.clock })) ?? false;
  }

  /** Makes the agent's key change soon. */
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
          this.changed();
          throw error;
        });
        await untilOver({ ms: PAUSE_MS, clock: this.#runtime.clock, signals: [signal] });
      }
    });
  }
}

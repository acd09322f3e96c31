/**
 * Keeps replays deterministic while a workflow's handler reads the results of a `ctx.map`.
 *
 * Those results are fetched from the store as the handler iterates over them. If other steps'
 * events were delivered during such a fetch, the order of things would depend on the store's speed.
 * So the engine's loop waits for a pending fetch, unless there is a cancel (rule 3). The code after
 * the fetch counts as part of the handler's "reaction" to the last event, which is what it does at
 * once after that event. So it requests its next step at the same point of the history in every
 * replay. The numbered rules are in `worker/steps/engine/README.md`.
 */
import { currentMicrotasks, type MicrotaskRun } from "../../../base/async/microtasks.ts";
import type { History } from "./history.ts";
import type { RunningTry } from "./scope.ts";

interface ReadingWorkflow {
  readonly history: History;
  /** Set if the running code is inside the function of a step. */
  readonly call: RunningTry | undefined;
  readonly isClosed: boolean;
  readonly loop: { onHandlerActivity(): void };
}

/** Tracks the reads that etask makes for one call of a handler, as opposed to the user's I/O. */
export class OwnReads {
  readonly #flow: ReadingWorkflow;
  #pending = 0;
  /** The run of microtasks in which the handler continued its reaction after a read. */
  #resumedIn: MicrotaskRun | undefined;

  constructor(flow: ReadingWorkflow) {
    this.#flow = flow;
  }

  get arePending(): boolean {
    return this.#pending > 0;
  }

  /** Whether the handler has waited for nothing but these reads since the last event. */
  get continuesReaction(): boolean {
    return this.#resumedIn?.isOver === false;
  }

  /**
   * Yields the items of `source`. Each fetch is tracked; the caller's work between items is not.
   */
  async *follow<Item>(source: AsyncIterator<Item, void>): AsyncGenerator<Item, void> {
    try {
      for (let next = await this.#next(source); !next.done; next = await this.#next(source)) {
        yield next.value;
      }
    } finally {
      await source.return?.();
    }
  }

  async #next<Item>(source: AsyncIterator<Item, void>): Promise<IteratorResult<Item, void>> {
    const { history, call, isClosed, loop } = this.#flow;
    // Code inside a step is never replayed, and runs beside the handler. So nothing waits for it.
    if (call || isClosed) return source.next();
    const isReacting = history.isReacting || this.continuesReaction;
    this.#pending += 1;
    try {
      return await source.next();
    } finally {
      this.#pending -= 1;
      if (isReacting) this.#resumedIn = currentMicrotasks();
      history.moved();
      loop.onHandlerActivity();
    }
  }
}

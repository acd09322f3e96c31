/**
 * Keeps replays deterministic while a workflow's handler reads the results of a `ctx.map`:
 *
 *     const results = await ctx.map(resize, images); // 1. the map's end is delivered
 *     const sizes = await results.toArray(); // 2. etask fetches the results from the store
 *     await ctx.step("report", …); // 3. the next step is requested
 *
 * If the end of another step were delivered during 2, the order of things would depend on the
 * store's speed. So the engine's loop waits for the fetch, unless there is a cancel. And 3 counts
 * as a direct reaction to 1, like code that has awaited no I/O. So every replay requests that step
 * at the same position of the history.
 */
import { currentMicrotasks, type MicrotaskRun } from "../../../base/async/microtasks.ts";
import type { History } from "./history.ts";
import type { RunningTry } from "./scope.ts";

interface ReadingWorkflow {
  readonly history: History;
  /** Set if the running code is inside a `ctx.step`. */
  readonly currentTry: RunningTry | undefined;
  readonly isClosed: boolean;
  readonly loop: { onHandlerActivity(): void };
}

/** Tracks the reads that etask makes for one call of a handler, as opposed to the user's I/O. */
export class OwnReads {
  readonly #workflow: ReadingWorkflow;
  #pending = 0;
  /** The code that runs directly after a fetch in a reaction. It is over at the next I/O. */
  #afterFetch: MicrotaskRun | undefined;

  constructor(workflow: ReadingWorkflow) {
    this.#workflow = workflow;
  }

  get arePending(): boolean {
    return this.#pending > 0;
  }

  /** Whether the handler has waited for nothing but these reads since the last delivery. */
  get continuesReaction(): boolean {
    return this.#afterFetch?.isOver === false;
  }

  /** Yields the items of `source`. Each fetch is tracked, but not the caller's work between. */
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
    const { history, currentTry, isClosed, loop } = this.#workflow;
    // Code inside a step is never replayed, and runs beside the handler. So nothing waits for it.
    if (currentTry || isClosed) return source.next();
    const isReacting = history.isReacting || this.continuesReaction;
    this.#pending += 1;
    try {
      return await source.next();
    } finally {
      this.#pending -= 1;
      if (isReacting) this.#afterFetch = currentMicrotasks();
      history.resetIdleTime();
      loop.onHandlerActivity();
    }
  }
}

/**
 * Keeps replays deterministic while a handler reads the results of a map from the store.
 *
 * Such a read counts as part of the handler's reaction to the last event, not as its own I/O. The
 * loop waits for it, so the next step is requested at the same point in every replay (rule 3).
 */
import { currentMicrotasks, type MicrotaskRun } from "../../../base/async/microtasks.ts";
import type { History } from "./history.ts";
import type { RunningTry } from "./scope.ts";

interface ReadingWorkflow {
  readonly history: History;
  readonly call: RunningTry | undefined;
  readonly isClosed: boolean;
  readonly loop: { onHandlerActivity(): void };
}

/** The reads of one call of a handler. */
export class OwnReads {
  readonly #flow: ReadingWorkflow;
  #pending = 0;
  #resumedIn: MicrotaskRun | undefined;

  constructor(flow: ReadingWorkflow) {
    this.#flow = flow;
  }

  get arePending(): boolean {
    return this.#pending > 0;
  }

  /** Whether only such reads lie between the last event and the running code. */
  get continuesReaction(): boolean {
    return this.#resumedIn?.isOver === false;
  }

  /** Yields the items of `source`. Only the time spent fetching them counts as such a read. */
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
    // The function of a step runs beside the handler.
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

/**
 * Makes a direct call, such as a cancel, wait until the earlier requests for its task are done. A
 * request is an enqueue, signal or cancel that a user has made inside a database transaction.
 *
 * `request-order.ts` lets the call wait here. Meanwhile this process searches for those requests
 * and carries them out itself, so that the call need not wait for the requests of other tasks.
 */

import { pause } from "../../base/async/loop.ts";
import { shared } from "../../base/async/shared.ts";
import { within } from "../../base/async/within.ts";
import type { RequestDeps } from "./carry-out.ts";
import { type AheadSearch, carryOutAhead } from "./carry-out-ahead.ts";
import type { Subjects } from "./subjects.ts";

/** A call gives up after this long without progress. */
export const NO_PROGRESS_MS = 5_000;
/** The pause after a try that has failed. */
const RETRY_PAUSE_MS = 100;

/**
 * Carries out the committed requests for some task ids and keys, for all calls that wait for them.
 *
 * A call waits for as long as there is progress: a request is done, in any process, or the search
 * for requests advances, which may be slow beside a large backlog.
 */
export class CatchUp {
  /** Why the last try has failed, if there was no progress since. */
  failure: unknown;
  readonly #deps: RequestDeps;
  readonly #subjects: Subjects;
  readonly #onUnused: () => void;
  readonly #noCallsLeft = new AbortController();
  #waitingCalls = 0;
  #progressAt = Number.NEGATIVE_INFINITY;

  /** `onUnused` is called when the last waiting call has left; the object is then unusable. */
  constructor(deps: RequestDeps, subjects: Subjects, onUnused: () => void) {
    this.#deps = deps;
    this.#subjects = subjects;
    this.#onUnused = onUnused;
  }

  /**
   * Resolves to true when the requests that were committed before this call are done, and to false
   * if they make no progress or `signal` aborts.
   */
  async wait(signal: AbortSignal | undefined): Promise<boolean> {
    const { clock } = this.#deps;
    const signals = signal ? [signal] : [];
    const done = this.#run();
    this.#waitingCalls += 1;
    try {
      for (let ms = NO_PROGRESS_MS; ms > 0 && !signal?.aborted;) {
        if (await within(done, { ms, clock, signals })) return true;
        // The timeout counts from the last progress, so only what remains of it is waited again.
        ms = Math.ceil(this.#progressAt + NO_PROGRESS_MS - clock.monotonic());
      }
      return false;
    } finally {
      this.#waitingCalls -= 1;
      if (this.#waitingCalls === 0) {
        this.#noCallsLeft.abort();
        this.#onUnused();
      }
    }
  }

  /**
   * Carries out page after page until none is left. `shared` runs this once at a time, and gives
   * each caller a run that begins after its call.
   */
  readonly #run = shared(async () => {
    const { signal } = this.#noCallsLeft;
    // After a try that has failed or completed no request, the next one finds the same requests
    // again. So its search counts as no progress until a request is completed.
    let isStalled = false;
    let hasConsumed = false;
    const onProgress = () => {
      if (!isStalled) this.#progressAt = this.#deps.clock.monotonic();
    };
    const onConsumed = () => {
      isStalled = false;
      hasConsumed = true;
      this.failure = undefined;
      onProgress();
    };
    const search: AheadSearch = { subjects: [this.#subjects], onProgress };
    while (!signal.aborted) {
      hasConsumed = false;
      try {
        if (await carryOutAhead({ ...this.#deps, onConsumed }, search, signal)) return true;
        isStalled = !hasConsumed;
      } catch (error) {
        this.failure = error;
        isStalled = true;
        await pause(this.#deps, RETRY_PAUSE_MS, signal);
      }
    }
    return false;
  });
}

import { pause } from "../../base/async/loop.ts";
import { shared } from "../../base/async/shared.ts";
import { within } from "../../base/async/within.ts";
import type { RequestDeps } from "./carry-out.ts";
import { carryOutAhead, type Overtaking } from "./carry-out-ahead.ts";
import type { Subjects } from "./subjects.ts";

/** A call gives up after this long without progress. */
export const NO_PROGRESS_MS = 5_000;
const AGAIN_MS = 100;

/**
 * Carries out the committed requests for some subjects, for all calls that wait for them.
 *
 * A call waits for as long as there is progress: a request is done, in any process, or the search
 * for a page advances, which may be slow beside a large backlog. A repeated try does not count.
 */
export class CatchUp {
  /** Why the last try has failed, if there was no progress since. */
  failure: unknown;
  readonly #deps: RequestDeps;
  readonly #subjects: Subjects;
  readonly #onUnused: () => void;
  readonly #unused = new AbortController();
  #calls = 0;
  #progressAt = Number.NEGATIVE_INFINITY;

  /** `onUnused` is called when the last call has left. No other may come then. */
  constructor(deps: RequestDeps, subjects: Subjects, onUnused: () => void) {
    this.#deps = deps;
    this.#subjects = subjects;
    this.#onUnused = onUnused;
  }

  /** Whether the requests that were committed before are done; false if they stall, or on abort. */
  async wait(signal: AbortSignal | undefined): Promise<boolean> {
    const { clock } = this.#deps;
    const signals = signal ? [signal] : [];
    const done = this.#run();
    this.#calls += 1;
    try {
      for (let ms = NO_PROGRESS_MS; ms > 0 && !signal?.aborted; ) {
        if (await within(done, { ms, clock, signals })) return true;
        ms = Math.ceil(this.#progressAt + NO_PROGRESS_MS - clock.monotonic());
      }
      return false;
    } finally {
      this.#calls -= 1;
      if (this.#calls === 0) {
        this.#unused.abort();
        this.#onUnused();
      }
    }
  }

  readonly #run = shared(async () => {
    const { signal } = this.#unused;
    let [isRepeat, hasConsumed] = [false, false];
    const onStep = () => {
      if (!isRepeat) this.#progressAt = this.#deps.clock.monotonic();
    };
    const onConsumed = () => {
      [isRepeat, hasConsumed] = [false, true];
      this.failure = undefined;
      onStep();
    };
    const overtaking: Overtaking = { subjects: [this.#subjects], onStep };
    while (!signal.aborted) {
      hasConsumed = false;
      try {
        if (await carryOutAhead({ ...this.#deps, onConsumed }, overtaking, signal)) return true;
        isRepeat = !hasConsumed;
      } catch (error) {
        this.failure = error;
        isRepeat = true;
        await pause(this.#deps, AGAIN_MS, signal);
      }
    }
    return false;
  });
}

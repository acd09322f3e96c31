import type { Clock } from "../time/clock.ts";
import { onAbort } from "./aborted.ts";

/**
 * Wakes one sleeping loop. If the loop is not waiting, `wake()` is remembered for its next wait;
 * several such calls count as one.
 */
export class Wakeup {
  #isWoken = false;
  #waiting: PromiseWithResolvers<void> | undefined;

  /** Wakes the loop, now or at its next wait. */
  wake(): void {
    if (this.#waiting) {
      this.#waiting.resolve();
      this.#waiting = undefined;
    } else {
      this.#isWoken = true;
    }
  }

  /** Resolves at the next `wake()`, at once if one is remembered, or when `signal` aborts. */
  async wait(signal?: AbortSignal): Promise<void> {
    if (this.#isWoken || signal?.aborted) {
      this.#isWoken = false;
      return;
    }
    const waiting = Promise.withResolvers<void>();
    this.#waiting = waiting;
    const forget = signal && onAbort(signal, () => waiting.resolve());
    await waiting.promise;
    forget?.();
    if (this.#waiting === waiting) this.#waiting = undefined;
  }

  /** Like {@link wait}, but resolves after `ms` at the latest; `Infinity` sets no limit. */
  async waitFor(ms: number, clock: Clock, signal?: AbortSignal): Promise<void> {
    const cancel = Number.isFinite(ms) ? clock.after(ms, () => this.wake()) : undefined;
    await this.wait(signal);
    cancel?.();
  }
}

/** Keeps simultaneous `delay()` calls from exhausting the heap while they wait for the store. */
import type { PendingCalls } from "../base/async/pending-calls.ts";
import { StoreBusyError } from "../store/store-errors.ts";

/** A waiting call holds 6 KiB of heap, and twice that with `unique` or a `timeout`. */
const CALL_BYTES = 16_384;
/** For V8's young generation, which the limit includes, for the program, and for refused calls. */
const RESERVED_BYTES = 192 * 1_048_576;
const CALLS_MIN = 1_000;

/** How many enqueues may be under way. From 2 GiB on, the group commit's own bound is lower. */
export function enqueuesMax(heapLimit: number): number {
  return Math.max(CALLS_MIN, Math.floor((heapLimit - RESERVED_BYTES) / CALL_BYTES));
}

/** Refuses enqueues beyond {@link enqueuesMax}. */
export class EnqueueBound {
  #max: number | undefined;
  /** The calls of one burst share it, because an error for each would fill the heap too. */
  #refusal: StoreBusyError | undefined;

  /**
   * Call it outside of an async function: a caller who awaits a rejection keeps its request until
   * the end of the burst.
   *
   * @throws StoreBusyError (`STORE_BUSY`) when one more call would be too many.
   */
  requireRoomBeside({ count }: PendingCalls): void {
    if (count < CALLS_MIN || count < (this.#max ?? this.#readMax())) {
      this.#refusal = undefined;
      return;
    }
    this.#refusal ??= new StoreBusyError(
      `The task was not accepted: ${count} enqueues are waiting for the store, and the heap of ` +
        "this process allows no more. Use delayMany, make fewer calls at once, or raise Node's " +
        "--max-old-space-size.",
    );
    throw this.#refusal;
  }

  /** Most programs never get here, and so start without `node:v8`. */
  #readMax(): number {
    const { getHeapStatistics } = process.getBuiltinModule("node:v8");
    this.#max = enqueuesMax(getHeapStatistics().heap_size_limit);
    return this.#max;
  }
}

/**
 * Lets a caller limit how long an operation waits for the store, with `wait: { timeout, signal }`.
 * Store calls can take long during an outage. `boundedBy` runs the operation on a wrapper of the
 * store whose calls reject with `StoreUnavailableError` as soon as the caller's wait is over.
 */
import { limitWait, waitMs } from "../base/async/wait-limit.ts";
import { within } from "../base/async/within.ts";
import { type Applied, WaitTimeoutError } from "../base/errors.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Duration } from "../base/time/duration.ts";
import { requireKnownKeys } from "../base/values/options.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { KeyRange } from "./range.ts";
import type { Entry, PartResult, RangeOptions, RangePage, Store } from "./store.ts";
import { StoreUnavailableError } from "./store-errors.ts";

/**
 * Forwards calls to the store `below` until `signal` aborts. After that, pending calls reject and
 * no new call starts. A commit that was already sent cannot be taken back and may still apply, so
 * the error then has `applied: "unknown"`.
 */
export class BoundedStore extends PassingStore {
  readonly signal: AbortSignal | undefined;
  /** Whether any commit has been passed to the store. */
  #hasSentCommit = false;

  constructor(below: Store, signal?: AbortSignal) {
    super(below);
    this.signal = signal;
  }

  override get(key: string): Promise<Entry | undefined> {
    return this.until(() => this.below.get(key));
  }

  override range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    return this.until(() => this.below.range(range, options));
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    return this.until(() => {
      this.#hasSentCommit = true;
      return this.below.commit(parts);
    });
  }

  /**
   * Runs `act` and returns its result, but rejects as soon as `signal` aborts.
   *
   * @throws StoreUnavailableError (`STORE_UNAVAILABLE`)
   */
  until<T>(act: () => Promise<T>): Promise<T> {
    return this.signal ? this.#until(this.signal, act) : act();
  }

  async #until<T>(signal: AbortSignal, act: () => Promise<T>): Promise<T> {
    if (signal.aborted) throw givenUp(signal);
    // `within` resolves to `undefined` on an abort, so the value is wrapped to tell the two apart.
    const answer = await within(
      act().then((value) => ({ value })),
      { signals: [signal] },
    );
    if (answer) return answer.value;
    throw givenUp(signal, this.#hasSentCommit ? "unknown" : "no");
  }
}

/**
 * Runs `act` with a view of the store that ends together with the caller's wait.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field of `wait` that is not allowed.
 */
export async function boundedBy<T>(
  wait:
    | { readonly timeout?: Duration | undefined; readonly signal?: AbortSignal | undefined }
    | undefined,
  { store, clock }: { readonly store: Store; readonly clock: Clock },
  act: (store: BoundedStore) => Promise<T>,
): Promise<T> {
  if (wait === undefined) return act(new BoundedStore(store));
  requireKnownKeys("wait", wait, ["timeout", "signal"]);
  const ms = waitMs(wait.timeout);
  const late = () => `The store did not confirm the operation within ${ms} ms.`;
  using limit = limitWait({ clock, ms, signal: wait.signal, late });
  return await act(new BoundedStore(store, limit.signal));
}

/** The error for a caller who has given up, with the reason of `signal`. */
export function givenUp(signal: AbortSignal, applied: Applied = "no"): StoreUnavailableError {
  const { reason } = signal;
  const late = reason instanceof WaitTimeoutError;
  const text = late
    ? reason.message
    : "The signal was aborted before the store confirmed the operation.";
  return new StoreUnavailableError(text, applied, reason);
}

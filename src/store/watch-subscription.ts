import { onAbort } from "../base/async/aborted.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import type { KeyRange } from "./range.ts";
import type { Revision, WatchBatch } from "./store.ts";
import type { StoreError } from "./store-errors.ts";
import { WatchFeed } from "./watch-feed.ts";

/** What a subscription reports to the driver. */
export interface SubscriptionOwner {
  /** The buffer was full and has drained. */
  drained(subscription: Subscription): void;
  /** The consumer has taken everything, and asks for more. */
  waiting?(subscription: Subscription): void;
  /** The consumer has left. */
  left(subscription: Subscription): void;
}

/**
 * One watch as its consumer sees it. The driver fills `feed` and calls `wake`.
 *
 * Not a generator, because a generator's `return` waits for a pending `next`: a consumer could not
 * leave before the next change.
 */
export class Subscription implements AsyncIterableIterator<WatchBatch> {
  readonly range: KeyRange;
  readonly feed: WatchFeed;
  /** Set as long as the watch may begin at the newest revision; see `WatchOptions.onSkip`. */
  onSkip: ((revision: Revision) => void) | undefined;
  /** The buffer was full, so the server does not send at present. */
  paused = false;
  readonly #owner: SubscriptionOwner;
  readonly #removeAbortListener: (() => void) | undefined;
  readonly #wakeup = new Wakeup();
  #hasEnded = false;
  #failure: StoreError | undefined;
  /** The last call of `next`, so that concurrent calls run one after the other. */
  #previous: Promise<unknown> = Promise.resolve();

  constructor(
    range: KeyRange,
    after: Revision,
    signal: AbortSignal | undefined,
    owner: SubscriptionOwner,
  ) {
    this.range = range;
    this.feed = new WatchFeed(after);
    this.#owner = owner;
    this.#removeAbortListener = signal && onAbort(signal, () => this.#leave());
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Signals that the feed has something new. */
  wake(): void {
    this.#wakeup.wake();
  }

  /** Ends the watch: the consumer gets the buffered events and then `error`. */
  fail(error: StoreError): void {
    this.#failure ??= error;
    this.#owner.left(this);
    this.wake();
  }

  /** Ends the watch: the consumer gets `error` immediately. */
  close(error: StoreError): void {
    while (this.feed.take() !== undefined);
    this.fail(error);
  }

  next(): Promise<IteratorResult<WatchBatch>> {
    const result = this.#previous.then(() => this.#pull());
    this.#previous = result.catch(() => {});
    return result;
  }

  async return(): Promise<IteratorResult<WatchBatch>> {
    this.#leave();
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async #pull(): Promise<IteratorResult<WatchBatch>> {
    while (!this.#hasEnded) {
      const value = this.feed.take();
      if (value !== undefined) {
        if (this.paused && this.feed.drained && this.#failure === undefined) {
          this.#owner.drained(this);
        }
        return { done: false, value };
      }
      if (this.#failure !== undefined) {
        this.#leave();
        throw this.#failure;
      }
      this.#owner.waiting?.(this);
      await this.#wakeup.wait();
    }
    return { done: true, value: undefined };
  }

  #leave(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.wake();
    this.#removeAbortListener?.();
    this.#owner.left(this);
  }
}

/**
 * Detects a refusal that the handler has ignored: a write to a stream whose promise was rejected,
 * for example because the chunk is too large. Handlers often do not await `write()`. An ignored
 * refusal must fail its step or attempt (`docs/guides/streams.md`), and must not crash the process
 * as an unhandled rejection.
 *
 * ```ts
 * writer.write(huge).catch(report); // handled
 * writer.write(huge).then(next); // ignored: the derived promise rejects, and has no handler
 * ```
 *
 * To learn whether a handler has looked at the write's promise, that promise and each one derived
 * from it get a prototype whose `then` records the call. Any other promise that rejects with the
 * same error, such as that of an async listener, is recognized once Node reports it as unhandled.
 * `LooseFailures` does that, and keeps the list of rejections that nobody has handled.
 */
import { type Clock, nextTurn } from "../../base/time/clock.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { LooseFailures, ownerOfError } from "../steps/engine/loose-failures.ts";

/** For each tracked promise, the function to call with the result of its `then`. */
const onDerived = new WeakMap<object, (derived: Promise<unknown>) => Promise<unknown>>();

/**
 * The prototype of tracked promises. `await` bypasses the `then` of a promise whose `constructor`
 * is `Promise`, so this prototype has another one.
 */
const TRACKED_PROTOTYPE: object = Object.create(Promise.prototype, {
  constructor: { value: Object },
  // biome-ignore lint/suspicious/noThenProperty: that it is called is what has to be known.
  then: { value: trackedThen },
});

function trackedThen(this: Promise<unknown>, ...handlers: []): Promise<unknown> | undefined {
  return onDerived.get(this)?.(Promise.prototype.then.apply(this, handlers));
}

/** The refused writes of one try of a step, or of one call of a handler. */
export class Refusals {
  /** Whether a write was refused since the last {@link requireHandled}. */
  hasNewRefusal = false;
  readonly #unhandled: LooseFailures;

  constructor(attempt?: Attempt) {
    this.#unhandled = new LooseFailures(attempt);
  }

  /** Given the promise of a refused write, returns a tracked version to give to the handler. */
  trackRefusal(write: Promise<void>): Promise<void> {
    this.hasNewRefusal = true;
    let refusal: unknown;
    const rejecting = write.catch((error) => {
      refusal = error;
      // Registers the error, so that it is recognized in any other promise that rejects with it.
      this.#unhandled.noteError(error);
      throw error;
    });
    return this.#track(
      rejecting,
      (error) => error === refusal || ownerOfError(error) === this.#unhandled,
    );
  }

  /** @throws the first refusal that nobody has handled, as a final error. */
  async requireHandled(clock: Clock): Promise<void> {
    this.hasNewRefusal = false;
    // Node reports unhandled rejections only when no code is running.
    await nextTurn(clock);
    try {
      this.#unhandled.requireNone();
    } catch (error) {
      throw asFinal(error);
    }
  }

  /** Called when the try or call has ended. From then on, ignored refusals have no effect. */
  close(): this {
    this.#unhandled.close(true);
    return this;
  }

  /** Lists the promise as unhandled if it rejects with a refusal before its `then` is called. */
  #track<Value>(promise: Promise<Value>, isRefusal: (error: unknown) => boolean): Promise<Value> {
    let hasHandler = false;
    promise.catch((error) => {
      if (hasHandler) return;
      // Any other error was thrown by the user's own callback, and stays an unhandled rejection.
      if (!isRefusal(error)) throw error;
      this.#unhandled.onUnhandled(promise, error);
    });
    onDerived.set(promise, (derived) => {
      hasHandler = true;
      this.#unhandled.markHandled(promise);
      return this.#track(derived, isRefusal);
    });
    return Object.setPrototypeOf(promise, TRACKED_PROTOTYPE);
  }
}

let closedRefusals: Refusals | undefined;

/**
 * Wraps a write's promise, so that its rejection has no effect unless the handler awaits it. The
 * same then holds for every other promise that rejects with that error.
 */
export function ignorable(write: Promise<void>): Promise<void> {
  closedRefusals ??= new Refusals().close();
  return closedRefusals.trackRefusal(write);
}

/** Marks a refusal as final, which prevents retries: they would write the same chunk again. */
export function asFinal(error: unknown): unknown {
  Reflect.set(Object(error), "final", true);
  return error;
}

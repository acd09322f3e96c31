/**
 * Detects writes to a stream that were rejected, and whose rejection the handler has ignored. Such
 * a write must fail its step or attempt (`docs/guides/streams.md`), and not crash the process.
 *
 * So the write's promise, and each promise derived from it, gets a `then` that notes its use. Any
 * other promise that rejects with the error, such as that of an async listener, is recognized once
 * Node reports it (`loose-failures.ts`).
 */
import { type Clock, nextTurn } from "../../base/time/clock.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { givenTo, LooseFailures } from "../steps/engine/loose-failures.ts";

/** For each tracked promise, the function to call with the result of its `then`. */
const onDerived = new WeakMap<object, (derived: Promise<unknown>) => Promise<unknown>>();

/** The prototype of tracked promises. With another `constructor`, `await` calls `then`, too. */
const FOLLOWED: object = Object.create(Promise.prototype, {
  constructor: { value: Object },
  // biome-ignore lint/suspicious/noThenProperty: that it is called is what has to be known.
  then: { value: thenOfFollowed },
});

function thenOfFollowed(this: Promise<unknown>, ...handlers: []): Promise<unknown> | undefined {
  return onDerived.get(this)?.(Promise.prototype.then.apply(this, handlers));
}

/** The refused writes of one try of a step, or of one call of a handler. */
export class Refusals {
  /** Whether a write was refused since the last check. */
  hasNewRefusal = false;
  readonly #loose: LooseFailures;

  constructor(attempt?: Attempt) {
    this.#loose = new LooseFailures(attempt);
  }

  /** The promise for a write that may be refused. */
  follow(write: Promise<void>): Promise<void> {
    this.hasNewRefusal = true;
    let refusal: unknown;
    const given = write.catch((error) => {
      refusal = error;
      this.#loose.gives(error);
      throw error;
    });
    return this.#follow(given, (error) => error === refusal || givenTo(error) === this.#loose);
  }

  /** @throws the first refusal that nobody has handled, as a final error. */
  async requireHandled(clock: Clock): Promise<void> {
    this.hasNewRefusal = false;
    // Node reports unhandled rejections only when no code is running.
    await nextTurn(clock);
    try {
      this.#loose.requireNone();
    } catch (error) {
      throw asFinal(error);
    }
  }

  /** The work has ended, so its refusals no longer have an effect. */
  close(): this {
    this.#loose.close(true);
    return this;
  }

  #follow<Value>(promise: Promise<Value>, isRefusal: (error: unknown) => boolean): Promise<Value> {
    let hasHandler = false;
    promise.catch((error) => {
      if (hasHandler) return;
      // An error of the user's own callback stays an unhandled one.
      if (!isRefusal(error)) throw error;
      this.#loose.forgotten(promise, error);
    });
    onDerived.set(promise, (derived) => {
      hasHandler = true;
      this.#loose.markHandled(promise);
      return this.#follow(derived, isRefusal);
    });
    return Object.setPrototypeOf(promise, FOLLOWED);
  }
}

let ended: Refusals | undefined;

/** The promise for a write whose refusal must have no effect unless it is awaited. */
export function harmless(write: Promise<void>): Promise<void> {
  ended ??= new Refusals().close();
  return ended.follow(write);
}

/** Marks a refusal as final, because a retry would write the same chunk. */
export function asFinal(error: unknown): unknown {
  Reflect.set(Object(error), "final", true);
  return error;
}

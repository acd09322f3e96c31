/**
 * Lets the promise of a step know whether code is waiting for it. The engine needs that to decide
 * when a workflow may sleep, and to keep a `ctx.waitFor` that has lost a `Promise.race` from
 * consuming a signal. JavaScript offers no such hook, so this is a heuristic.
 *
 * An "observed" promise gets a prototype that intercepts two things:
 * - `await` reads a promise's `constructor`. That read adds a listener.
 * - `Promise.race` and `Promise.all` read `constructor` too, and then call `then`. That call
 *   replaces the listener by one that can tell when it has stopped waiting.
 *
 * A race passes the same resolve function to all of its promises. Once one of them has called it,
 * the race no longer waits for the others, though other code may. Promises that are derived with
 * `then` are observed in the same way.
 *
 * Only steps are observed. If another kind of promise wins a race, the steps in it still count as
 * awaited.
 */
import { currentContext } from "../engine/scope.ts";
import type { Interest, Result } from "../engine/step-state.ts";

type Handler<T> = ((value: T) => unknown) | null | undefined;

/** One piece of code that has waited for a promise. `isGone` is true once it has stopped. */
interface Listener {
  readonly isGone: boolean;
}

/** The resolve functions of `Promise.race` and the like that have been called. */
const calledResolvers = new WeakSet<object>();
const listenersOf = new WeakMap<object, Listeners>();
/** Set while the engine itself uses a promise, which does not count as waiting for it. */
let isQuiet = false;

/**
 * The listeners of one promise. It is a listener itself, so that a `ctx.all` can wait for steps.
 */
export class Listeners implements Listener {
  /** The listener that has just read the `constructor`, and may go on to call `then`. */
  asking: Listener | undefined;
  readonly #joined: () => void;
  #listeners: readonly Listener[] = [];

  /** `joined` is called whenever code starts to wait. */
  constructor(joined: () => void) {
    this.#joined = joined;
  }

  /** Whether code has waited for the promise and none does any more. */
  get isGone(): boolean {
    return this.#listeners.length > 0 && this.#listeners.every(({ isGone }) => isGone);
  }

  get interest(): Interest {
    if (this.#listeners.length === 0) return "not yet";
    return this.isGone ? "no longer" : "awaited";
  }

  /** The listeners of a `ctx.all`, if nothing else waits for the promise. */
  get group(): Listeners | undefined {
    const [only, other] = this.#listeners.filter(({ isGone }) => !isGone);
    return only instanceof Listeners && !other ? only : undefined;
  }

  /**
   * Adds a listener, and drops those that are gone. It replaces the listener `instead`, if given.
   */
  add(listener: Listener, instead: Listener | undefined = listener): void {
    this.#listeners = [
      ...this.#listeners.filter((each) => !each.isGone && each !== instead),
      listener,
    ];
    this.#joined();
  }
}

/** Returns the same promise, now observed. Its rejection is never reported as unhandled. */
export function observed<T>(promise: Promise<T>, listeners: Listeners): Promise<T> {
  promise.catch(() => {});
  return withObserver(promise, listeners);
}

/** A promise of the same result. Waiting for it does not count as waiting for `promise`. */
export function unobserved(promise: unknown): Promise<unknown> {
  return quietly(() => Promise.prototype.then.call(promise));
}

/**
 * Calls `settled` with the result of `part`, a promise or plain value. That counts as waiting for
 * the promise until `isOver` returns true.
 */
export function listenTo(
  part: unknown,
  isOver: () => boolean,
  settled: (result: Result) => void,
): void {
  const listeners = part instanceof Promise ? listenersOf.get(part) : undefined;
  listeners?.add(new CodeListener(isOver));
  const promise = listeners ? part : Promise.resolve(part);
  const onFulfilled = (value: unknown) => settled({ value });
  quietly(() => Promise.prototype.then.call(promise, onFulfilled, (error) => settled({ error })));
}

/** A listener for the running code. It stops waiting when that code's scope loses a race. */
class CodeListener implements Listener {
  readonly #scope = currentContext()?.scope;
  readonly #isOver: (() => boolean) | undefined;

  /** Nothing shows that an `await` is over, so it has no `isOver`. */
  constructor(isOver?: () => boolean) {
    this.#isOver = isOver;
  }

  get isGone(): boolean {
    return this.#isOver?.() === true || this.#scope?.isLost === true;
  }
}

/**
 * The prototype of observed promises. As own properties of a promise, `constructor` and `then`
 * would turn off V8's fast paths for all promises.
 */
const OBSERVED_PROTOTYPE: object = Object.create(Promise.prototype, {
  constructor: { get: noteAwait },
  // biome-ignore lint/suspicious/noThenProperty: that it is called is what has to be known.
  then: { value: noteThen },
});

function withObserver<T>(promise: Promise<T>, listeners: Listeners): Promise<T> {
  listenersOf.set(promise, listeners);
  return Object.setPrototypeOf(promise, OBSERVED_PROTOTYPE);
}

/** The getter of `constructor`: adds a listener for the code that reads it. */
function noteAwait(this: object): PromiseConstructor {
  const listeners = isQuiet ? undefined : listenersOf.get(this);
  if (!listeners) return Promise;
  const listener = new CodeListener();
  listeners.asking = listener;
  listeners.add(listener);
  // Code that also calls `then` does so synchronously.
  queueMicrotask(() => {
    if (listeners.asking === listener) listeners.asking = undefined;
  });
  return Promise;
}

/**
 * `then` of an observed promise. Its listener is gone once a race has called one of the two
 * handlers through another promise, or once code has stopped waiting for the derived promise.
 */
function noteThen<T>(this: Promise<T>, onFulfilled: Handler<T>, onRejected: Handler<unknown>) {
  const derived = quietly(() =>
    Promise.prototype.then.call(this, trackingCalls(onFulfilled), trackingCalls(onRejected)),
  );
  const derivedListeners = new Listeners(() => {});
  const isOver = () =>
    [onFulfilled, onRejected].some((handler) => handler && calledResolvers.has(handler));
  const listeners = listenersOf.get(this);
  const listener = new CodeListener(() => isOver() || derivedListeners.isGone);
  listeners?.add(listener, isBuiltIn(onFulfilled) ? listeners.asking : undefined);
  return withObserver(derived, derivedListeners);
}

/** Runs `work` without counting its use of promises as waiting. */
function quietly<Out>(work: () => Out): Out {
  const before = isQuiet;
  isQuiet = true;
  try {
    return work();
  } finally {
    isQuiet = before;
  }
}

/** Wraps a built-in resolve function so that its call is noted. Other handlers stay as they are. */
function trackingCalls<T>(handler: Handler<T>): Handler<T> {
  if (!handler || !isBuiltIn(handler)) return handler;
  return (value) => {
    calledResolvers.add(handler);
    return handler(value);
  };
}

/**
 * Whether it is a built-in function that settles another promise; users' functions have a name or a
 * source text.
 */
function isBuiltIn(handler: unknown): boolean {
  if (typeof handler !== "function" || handler.name !== "") return false;
  return Function.prototype.toString.call(handler).includes("[native code]");
}

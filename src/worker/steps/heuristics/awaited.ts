/**
 * Lets the promise of a step know whether code is waiting for it. The engine needs that to decide
 * when a workflow may sleep, and to keep a `ctx.waitFor` that has lost a `Promise.race` from
 * consuming a signal. JavaScript offers no such hook, so this is a heuristic.
 *
 * An "observed" promise has a prototype that intercepts `constructor`, which `await` reads, and
 * `then`. For `Promise.race([a, b])`, this happens to each of the two:
 * 1. The race reads `constructor`. That looks like an `await`, so `noteAwait` adds a listener.
 * 2. The race calls `then(resolve, reject)`. `noteThen` replaces that listener by one that stops
 *    waiting once `resolve` or `reject` has been called.
 *
 * Both got the same `resolve`. So when `a` calls it, the listener of `b` stops waiting too, though
 * other code may still wait for `b`. Promises that are derived with `then` are observed as well.
 *
 * Only steps are observed. If another kind of promise wins a race, the steps in it still count as
 * awaited.
 */
import { currentContext } from "../engine/scope.ts";
import type { Interest, Result } from "../engine/step-state.ts";

type Handler<T> = ((value: T) => unknown) | null | undefined;

/** One piece of code that waits for a promise, or has waited for it. */
interface Listener {
  readonly hasStopped: boolean;
}

/** The resolve functions of `Promise.race` and the like that have been called. */
const calledResolvers = new WeakSet<object>();
const listenersOf = new WeakMap<object, Listeners>();
/** Set while the engine itself uses a promise, which does not count as waiting for it. */
let isEngineUse = false;

/**
 * The listeners of one promise. Those of a `ctx.all` also act as one listener of each of its steps,
 * which are thus awaited as long as the `ctx.all` is.
 */
export class Listeners implements Listener {
  /** The listener from step 1 of the example above, until the next microtask. */
  provisional: Listener | undefined;
  readonly #onAdd: () => void;
  #listeners: readonly Listener[] = [];

  constructor(onAdd: () => void) {
    this.#onAdd = onAdd;
  }

  /** Whether code has waited for the promise and none does any more. */
  get hasStopped(): boolean {
    return this.#listeners.length > 0 && this.#listeners.every(({ hasStopped }) => hasStopped);
  }

  get interest(): Interest {
    if (this.#listeners.length === 0) return "not yet";
    return this.hasStopped ? "no longer" : "awaited";
  }

  /** The listeners of a `ctx.all`, if nothing else waits for the promise. */
  get soleCtxAll(): Listeners | undefined {
    const [only, other] = this.#listeners.filter(({ hasStopped }) => !hasStopped);
    return only instanceof Listeners && !other ? only : undefined;
  }

  /** Adds a listener, in place of `replaced` if given. Drops those that have stopped waiting. */
  add(listener: Listener, replaced?: Listener): void {
    const stays = (each: Listener) => !each.hasStopped && each !== listener && each !== replaced;
    this.#listeners = [...this.#listeners.filter(stays), listener];
    this.#onAdd();
  }
}

/** Returns the same promise, now observed. Its rejection is never reported as unhandled. */
export function observed<T>(promise: Promise<T>, listeners: Listeners): Promise<T> {
  promise.catch(() => {});
  return withObserver(promise, listeners);
}

/** A promise of the same result. Waiting for it does not count as waiting for `promise`. */
export function unobserved(promise: unknown): Promise<unknown> {
  return asEngine(() => Promise.prototype.then.call(promise));
}

/**
 * Calls `onSettled` with the result of `part`, a promise or plain value. That counts as waiting for
 * the promise until `isDoneWaiting` returns true.
 */
export function listenTo(
  part: unknown,
  isDoneWaiting: () => boolean,
  onSettled: (result: Result) => void,
): void {
  const listeners = part instanceof Promise ? listenersOf.get(part) : undefined;
  listeners?.add(new CodeListener(isDoneWaiting));
  const promise = listeners ? part : Promise.resolve(part);
  const onFulfilled = (value: unknown) => onSettled({ value });
  const onRejected = (error: unknown) => onSettled({ error });
  asEngine(() => Promise.prototype.then.call(promise, onFulfilled, onRejected));
}

/** A listener for the running code. It stops waiting when that code's scope loses a race. */
class CodeListener implements Listener {
  readonly #scope = currentContext()?.scope;
  readonly #isDoneWaiting: (() => boolean) | undefined;

  /** An `await` passes nothing, because it waits until the promise settles. */
  constructor(isDoneWaiting?: () => boolean) {
    this.#isDoneWaiting = isDoneWaiting;
  }

  get hasStopped(): boolean {
    return this.#isDoneWaiting?.() === true || this.#scope?.isLost === true;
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
  const listeners = isEngineUse ? undefined : listenersOf.get(this);
  if (!listeners) return Promise;
  const listener = new CodeListener();
  listeners.provisional = listener;
  listeners.add(listener);
  // Code that also calls `then` does so synchronously.
  queueMicrotask(() => {
    if (listeners.provisional === listener) listeners.provisional = undefined;
  });
  return Promise;
}

/**
 * `then` of an observed promise. Its listener stops waiting once a race has called one of the two
 * handlers through another promise, or once code has stopped waiting for the derived promise.
 */
function noteThen<T>(this: Promise<T>, onFulfilled: Handler<T>, onRejected: Handler<unknown>) {
  const derived = asEngine(() =>
    Promise.prototype.then.call(this, trackingCalls(onFulfilled), trackingCalls(onRejected)),
  );
  const derivedListeners = new Listeners(() => {});
  const isRaceOver = () =>
    [onFulfilled, onRejected].some((handler) => handler && calledResolvers.has(handler));
  const listeners = listenersOf.get(this);
  const listener = new CodeListener(() => isRaceOver() || derivedListeners.hasStopped);
  listeners?.add(listener, isBuiltInResolver(onFulfilled) ? listeners.provisional : undefined);
  return withObserver(derived, derivedListeners);
}

/** Runs `work` without counting its use of promises as waiting. */
function asEngine<Out>(work: () => Out): Out {
  const before = isEngineUse;
  isEngineUse = true;
  try {
    return work();
  } finally {
    isEngineUse = before;
  }
}

/** Wraps a built-in resolve function so that its call is noted. Other handlers stay as they are. */
function trackingCalls<T>(handler: Handler<T>): Handler<T> {
  if (!handler || !isBuiltInResolver(handler)) return handler;
  return (value) => {
    calledResolvers.add(handler);
    return handler(value);
  };
}

/** Unlike a built-in `resolve` or `reject`, a user's function has a name or a source text. */
function isBuiltInResolver(handler: unknown): boolean {
  if (typeof handler !== "function" || handler.name !== "") return false;
  return Function.prototype.toString.call(handler).includes("[native code]");
}

/**
 * Heuristic: promises that know whether code waits for them, and whether it still does.
 *
 * `await` reads the `constructor` of a promise, and so do `Promise.race` and `Promise.all`, which
 * call its `then` right after that. A race passes the same function to all of its promises. Once
 * one of them has called it, the race no longer waits for the others, though other code may. The
 * same holds for promises derived with `then`.
 *
 * Only steps are observed: if something else has won a race, it is not known that the race is over.
 */
import { currentContext } from "../engine/scope.ts";
import type { Interest, Result } from "../engine/step-state.ts";

type Handler<T> = ((value: T) => unknown) | null | undefined;

interface Listener {
  readonly isGone: boolean;
}

/** The resolve functions of `Promise.race` and the like that have been called. */
const called = new WeakSet<object>();
const listenersOf = new WeakMap<object, Listeners>();
/** Set while the engine itself uses a promise, which does not count as waiting for it. */
let isQuiet = false;

/** The code that waits for a promise. */
export class Listeners implements Listener {
  /** The listener that has just read the `constructor`, and may go on to call `then`. */
  asking: Listener | undefined;
  readonly #joined: () => void;
  #all: readonly Listener[] = [];

  /** `joined` is called whenever code starts to wait. */
  constructor(joined: () => void) {
    this.#joined = joined;
  }

  /** Whether code has waited for the promise and none does any more. */
  get isGone(): boolean {
    return this.#all.length > 0 && this.#all.every(({ isGone }) => isGone);
  }

  get interest(): Interest {
    if (this.#all.length === 0) return "not yet";
    return this.isGone ? "no longer" : "awaited";
  }

  /** The listeners of a `ctx.all`, if nothing else waits for the promise. */
  get group(): Listeners | undefined {
    const [only, other] = this.#all.filter(({ isGone }) => !isGone);
    return only instanceof Listeners && !other ? only : undefined;
  }

  /** Adds a listener; it replaces `instead`, which was added a moment ago. */
  add(listener: Listener, instead: Listener | undefined = listener): void {
    this.#all = [...this.#all.filter((each) => !each.isGone && each !== instead), listener];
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

/** Calls `settled` with the result of a promise or value, and waits for it until `isOver`. */
export function listenTo(
  part: unknown,
  isOver: () => boolean,
  settled: (result: Result) => void,
): void {
  const listeners = part instanceof Promise ? listenersOf.get(part) : undefined;
  listeners?.add(new CodeListener(isOver));
  const promise = listeners ? part : Promise.resolve(part);
  const take = (value: unknown) => settled({ value });
  quietly(() => Promise.prototype.then.call(promise, take, (error) => settled({ error })));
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

/** As properties of a promise itself, these would turn off V8's fast paths for all promises. */
const OBSERVED: object = Object.create(Promise.prototype, {
  constructor: { get: noteAwait },
  // biome-ignore lint/suspicious/noThenProperty: that it is called is what has to be known.
  then: { value: noteThen },
});

function withObserver<T>(promise: Promise<T>, listeners: Listeners): Promise<T> {
  listenersOf.set(promise, listeners);
  return Object.setPrototypeOf(promise, OBSERVED);
}

function noteAwait(this: object): PromiseConstructor {
  const listeners = isQuiet ? undefined : listenersOf.get(this);
  if (!listeners) return Promise;
  const own = new CodeListener();
  listeners.asking = own;
  listeners.add(own);
  // Code that also calls `then` does so synchronously.
  queueMicrotask(() => {
    if (listeners.asking === own) listeners.asking = undefined;
  });
  return Promise;
}

function noteThen<T>(this: Promise<T>, take: Handler<T>, refuse: Handler<unknown>) {
  const derived = quietly(() =>
    Promise.prototype.then.call(this, trackingCalls(take), trackingCalls(refuse)),
  );
  const own = new Listeners(() => {});
  const isOver = () => [take, refuse].some((handler) => handler && called.has(handler));
  const listeners = listenersOf.get(this);
  const listener = new CodeListener(() => isOver() || own.isGone);
  listeners?.add(listener, isBuiltIn(take) ? listeners.asking : undefined);
  return withObserver(derived, own);
}

function quietly<Out>(work: () => Out): Out {
  const before = isQuiet;
  isQuiet = true;
  try {
    return work();
  } finally {
    isQuiet = before;
  }
}

/** The handler; if several promises may share it, its call is noted. */
function trackingCalls<T>(handler: Handler<T>): Handler<T> {
  if (!handler || !isBuiltIn(handler)) return handler;
  return (value) => {
    called.add(handler);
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

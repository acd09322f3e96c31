/**
 * Keeps the failure of a step from crashing the worker as an unhandled rejection.
 *
 * Suppose a workflow's handler has two branches: `const a = one(), b = two(); await a; await b`. If
 * a step in `b` fails first, nothing awaits `b` yet. Node sees an unhandled rejection, and would
 * end the process with all its tasks. Such a failure is called "loose" here.
 *
 * So every error that a handler gets from a step is remembered. When a rejection is unhandled,
 * etask looks up its error with `ownerOfError`, also through `cause`, and passes it to
 * `onUnhandled` instead of ending the process. The handler may still await the branch, and gets the
 * failure then. If it returns without doing so, `requireNone` fails its task with that error.
 */
import { systemClock } from "../../../base/time/clock.ts";
import { causesOf } from "../../../base/values/causes.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import { ScopeClosedError } from "../../../task/define/steps.ts";

/** The handler that received an error, by the error. */
const ownersByError = new WeakMap<object, LooseFailures>();
/** The rejected promises that nothing has handled yet, for all workflows that are still running. */
const ownersByPromise = new Map<Promise<unknown>, LooseFailures>();

/** The failures delivered to one handler. */
export class LooseFailures {
  /** The attempt that runs the handler; unknown in an isolated runner. */
  readonly attempt: Attempt | undefined;
  /** Until the handler has received some error, no loose failure is possible. */
  hasReceivedError = false;
  /** This handler's unhandled promises, each with its error. */
  readonly #unhandled = new Map<Promise<unknown>, unknown>();
  /** Set when the attempt ends: whether another one calls the handler and gets these failures. */
  #willReplay: boolean | undefined;
  readonly #replace: (thrown: unknown) => unknown;

  /** `replace` gets what a watched method throws, and returns the error that the handler gets. */
  constructor(attempt: Attempt | undefined, replace = (thrown: unknown): unknown => thrown) {
    this.attempt = attempt;
    this.#replace = replace;
  }

  noteError(error: unknown): void {
    this.hasReceivedError = true;
    if (typeof error === "object" && error !== null) ownersByError.set(error, this);
  }

  /** Wraps the methods, so that errors that they throw directly are noted, too. */
  watch<Methods extends object>(methods: Methods): Methods {
    const watched = Object.entries(methods).map(([name, method]) => [
      name,
      (...args: unknown[]) => {
        try {
          return method(...args);
        } catch (thrown) {
          const error = this.#replace(thrown);
          this.noteError(error);
          throw error;
        }
      },
    ]);
    return Object.fromEntries(watched);
  }

  /** The failures of the branches that the handler has not awaited so far. */
  get unawaited(): unknown[] {
    return [...this.#unhandled.values()];
  }

  /** Called when the handler has ended. @throws the failure of a branch that it did not await. */
  requireNone(): void {
    for (const reason of this.#unhandled.values()) throw reason;
  }

  close(willReplay: boolean): void {
    this.#willReplay = willReplay;
    // Clean up in the next turn of the event loop, since Node reports the last rejections late.
    systemClock.nextTurn(() => {
      for (const promise of this.#unhandled.keys()) this.markHandled(promise);
    });
  }

  /**
   * Called for an unhandled rejection with one of this handler's errors. Returns true if it can be
   * ignored for now, because the handler or its replay may still await the promise.
   */
  onUnhandled(promise: Promise<unknown>, reason: unknown): boolean {
    // The error of a branch that has lost its race counts as handled.
    if ([...causesOf(reason)].some((cause) => cause instanceof ScopeClosedError)) return true;
    if (this.#willReplay !== undefined) return this.#willReplay;
    if (ownersByPromise.size === 0) process.on("rejectionHandled", onHandled);
    ownersByPromise.set(promise, this);
    this.#unhandled.set(promise, reason);
    return true;
  }

  /** Called when the rejection is handled after all. */
  markHandled(promise: Promise<unknown>): void {
    this.#unhandled.delete(promise);
    ownersByPromise.delete(promise);
    if (ownersByPromise.size === 0) process.off("rejectionHandled", onHandled);
  }
}

/** The handler that received this error, its cause, or one of the errors that it combines. */
export function ownerOfError(error: unknown): LooseFailures | undefined {
  for (const cause of causesOf(error))
    if (ownersByError.has(cause)) return ownersByError.get(cause);
  return undefined;
}

function onHandled(promise: Promise<unknown>): void {
  const owner = ownersByPromise.get(promise);
  if (owner) owner.markHandled(promise);
  // The promise is not ours. Node omits its own warning because we listen, so emit it for Node.
  else if (process.listenerCount("rejectionHandled") === 1) {
    const message = "Promise rejection was handled asynchronously";
    process.emitWarning(message, "PromiseRejectionHandledWarning");
  }
}

/**
 * Failures of steps that the handler is not waiting for yet.
 *
 * If a handler has several branches (`const a = one(), b = two(); await a; await b`), the second
 * may fail first. Node then sees an unhandled rejection and would end the process with all its
 * tasks. But every error that a step has delivered is recognized, also as the `cause` of another
 * error, and does not end the process: the handler may still wait for that branch, and gets the
 * failure then. If it ends without doing so, its task fails with that error.
 */
import { systemClock } from "../../../base/time/clock.ts";
import { causesOf } from "../../../base/values/causes.ts";
import type { Attempt } from "../../../task/attempts/attempt.ts";
import { ScopeClosedError } from "../../../task/define/steps.ts";

/** The handler that received an error, by the error. */
const owners = new WeakMap<object, LooseFailures>();
/** Unhandled rejected promises whose handlers are still running. */
const loose = new Map<Promise<unknown>, LooseFailures>();

/** The failures delivered to one handler. */
export class LooseFailures {
  /** The attempt that runs the handler; unknown in an isolated runner. */
  readonly attempt: Attempt | undefined;
  readonly #loose = new Map<Promise<unknown>, unknown>();
  #hasGivenError = false;
  #closed = false;
  /** Another attempt calls the handler again and gets the same failures. */
  #willReplay = false;

  constructor(attempt: Attempt | undefined) {
    this.attempt = attempt;
  }

  /** Notes an error that the handler receives. */
  gives(error: unknown): void {
    this.#hasGivenError = true;
    if (typeof error === "object" && error !== null) owners.set(error, this);
  }

  /** Wraps the methods, so that errors that they throw directly are noted, too. */
  watch<Methods extends object>(methods: Methods): Methods {
    const watched = Object.entries(methods).map(([name, method]) => [
      name,
      (...given: unknown[]) => {
        try {
          return method(...given);
        } catch (error) {
          this.gives(error);
          throw error;
        }
      },
    ]);
    return Object.fromEntries(watched);
  }

  /** Whether the handler has received any error. */
  get mayExist(): boolean {
    return this.#hasGivenError;
  }

  /** The failures of the branches that the handler has not awaited so far. */
  get unawaited(): unknown[] {
    return [...this.#loose.values()];
  }

  /** Called when the handler has ended. @throws the failure of a branch that it did not await. */
  requireNone(): void {
    for (const reason of this.#loose.values()) throw reason;
  }

  /** Called at the end of the attempt; `goesOn`: another one will call the handler again. */
  close(goesOn: boolean): void {
    this.#closed = true;
    this.#willReplay = goesOn;
    // Node reports the last rejections only after this.
    systemClock.nextTurn(() => {
      for (const promise of this.#loose.keys()) this.markHandled(promise);
    });
  }

  /** Called for an unhandled rejection. Returns whether the handler may still get the failure. */
  forgotten(promise: Promise<unknown>, reason: unknown): boolean {
    // Rule 7: the error of a branch that has lost its race counts as handled.
    if ([...causesOf(reason)].some((cause) => cause instanceof ScopeClosedError)) return true;
    if (this.#closed) return this.#willReplay;
    if (loose.size === 0) process.on("rejectionHandled", onHandled);
    loose.set(promise, this);
    this.#loose.set(promise, reason);
    return true;
  }

  /** Called when the rejection is handled after all. */
  markHandled(promise: Promise<unknown>): void {
    this.#loose.delete(promise);
    loose.delete(promise);
    if (loose.size === 0) process.off("rejectionHandled", onHandled);
  }
}

/** The handler that received this error, its cause, or one of the errors that it combines. */
export function givenTo(error: unknown): LooseFailures | undefined {
  for (const cause of causesOf(error)) if (owners.has(cause)) return owners.get(cause);
  return undefined;
}

function onHandled(promise: Promise<unknown>): void {
  const owner = loose.get(promise);
  if (owner) owner.markHandled(promise);
  // Node's own warning, which it omits because of our listener.
  else if (process.listenerCount("rejectionHandled") === 1) {
    const message = "Promise rejection was handled asynchronously";
    process.emitWarning(message, "PromiseRejectionHandledWarning");
  }
}

/**
 * The public types of `ctx.callback`. A workflow opens a callback and passes its secret token to
 * someone outside. It then waits until that party calls `app.callbacks.complete` with the token.
 */
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { EtaskError } from "../../base/errors.ts";
import type { Instant } from "../../base/time/date.ts";
import type { Duration } from "../../base/time/duration.ts";

/** Options of `ctx.callback`. */
export interface CallbackOptions<Value = unknown> {
  /**
   * Ends the wait with `undefined` at this date, or after this duration, which counts from the call
   * of `ctx.callback`. At most 10 years. Default: no limit.
   */
  readonly timeout?: Duration | Instant | undefined;
  /** Reports the wait as a finding after this time, without ending it. From 1 s to 10 years. */
  readonly warnAfter?: Duration | undefined;
  /**
   * The schema of the value. A value that does not match is refused, and the wait stays open. The
   * schema's output must be JSON.
   */
  readonly schema?: StandardSchemaV1<unknown, Value> | undefined;
}

/** One wait of a workflow. `TimedOut` is `never` if it has no timeout. */
export interface Callback<Value = unknown, TimedOut = undefined> {
  /** A secret for `app.callbacks.complete`. It is safe in a URL, and the same in every replay. */
  readonly token: string;
  /**
   * The value, `true` if there is none; `undefined` if the timeout passes first. A call after the
   * callback has lost a `ctx.race` pauses the workflow.
   */
  result(): Promise<Value | TimedOut>;
}

/** Why a callback could not be completed with a token. */
export type CallbackClosedReason = "completed" | "timed-out" | "lost-race" | "ended" | "unknown";

const REASONS: Readonly<Record<CallbackClosedReason, string>> = {
  completed: "The callback has already been completed.",
  "timed-out": "The callback has timed out.",
  "lost-race": "The callback has lost a race, so its workflow no longer waits for it.",
  ended: "The callback's workflow has ended, or is being cancelled or undone.",
  unknown:
    "No open callback has this token. Its workflow has started over, was retried from an " +
    "earlier step or was removed, or the token is wrong.",
};

/**
 * The callback of this token can no longer be completed, or never existed; `reason` says why. The
 * message reveals nothing else about its task.
 */
export class CallbackClosedError extends EtaskError {
  readonly code = "CALLBACK_CLOSED";
  readonly reason: CallbackClosedReason;

  constructor(reason: CallbackClosedReason) {
    super(`${REASONS[reason]} Nothing was changed.`);
    this.reason = reason;
  }
}

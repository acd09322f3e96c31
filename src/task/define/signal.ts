/**
 * The public types of signals. A signal is a message that someone sends to one workflow with
 * `handle.signal` or `handle.ask`, and that the workflow receives with `ctx.waitFor`.
 */

import type { Arrived } from "../../base/async/arrived.ts";
import { EtaskError } from "../../base/errors.ts";
import { requireNoOptions } from "../../base/values/options.ts";
import { type CopiedCause, rebuildError, type TaskFailure } from "../failure.ts";
import { requireSignalName } from "../steps/step-names.ts";
import type { ActionOptions } from "./action-options.ts";

/** A message for tasks that wait for it, see {@link defineSignal}. */
export interface Signal<Value = unknown, Answer = unknown> {
  readonly name: string;
  /** `value` and `answer` are never set. They only carry the signal's types. */
  readonly value?: Value;
  readonly answer?: Answer;
}

/**
 * Defines a signal: a message that is sent to a task with `handle.signal`, and received there with
 * `ctx.waitFor`. With `handle.ask`, the sender also gets an `Answer`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the name is not allowed.
 */
export function defineSignal<Value = void, Answer = unknown>(
  name: string,
  ...extra: []
): Signal<Value, Answer> {
  requireNoOptions("defineSignal", extra);
  return { name: requireSignalName(name) };
}

/** Options for sending a signal. */
export interface SendSignalOptions extends ActionOptions {
  /** 1 to 200 characters. A task accepts a signal of one name only once with the same id. */
  readonly id?: string | undefined;
  /** An open transaction. The signal is sent after it commits. */
  readonly tx?: object | undefined;
}

/** `void`, the value type of a signal without a value. */
type NoValue = ReturnType<() => void>;

/**
 * The type that `ctx.waitFor` returns for a signal: `true` if the signal has no value, and
 * otherwise the value's type after a round trip through JSON. The first condition keeps `any` as it
 * is.
 */
export type Heard<Value> = 0 extends 1 & Value
  ? Value
  : [Value] extends [NoValue]
    ? true
    : Arrived<Value>;

/** A workflow has answered a signal with an error, which is the `cause`. */
export class SignalRefusedError extends EtaskError {
  readonly code = "SIGNAL_REFUSED";
  declare cause: CopiedCause["cause"];

  constructor(id: string, signal: string, failure: TaskFailure, what = "signal") {
    super(`Task ${id} refused the ${what} ${signal}: ${failure.message}`, {
      cause: rebuildError(failure),
    });
  }
}

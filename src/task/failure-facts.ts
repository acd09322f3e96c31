/**
 * Where and how work failed. Alerts show these facts, so only etask's own code states them, with
 * {@link withFacts}. A field of the same name on a user's error may hold anything, and is not read.
 * The exception is `status`, which is only ever a small number.
 */
import { shortened } from "../base/text/printable.ts";

/** The fields of `TaskFailure` that an error has from its cause, unless it states its own. */
export interface FailureFacts {
  readonly node?: string;
  readonly step?: string;
  readonly exitCode?: number;
  readonly signal?: string;
  readonly undoOf?: string;
  readonly status?: number;
}

type Unchecked = { readonly [Fact in keyof FailureFacts]?: unknown };

/** Registered, because the error may come from another copy of the package. */
const FACTS = Symbol.for("etask.failureFacts");
const NAME_LENGTH_MAX = 200;
const SIGNAL = /^SIG[A-Z\d]{1,10}$/;

/** Adds facts to an error, for `failureOf` to record. Returns the error. */
export function withFacts<Thrown extends Error>(error: Thrown, facts: Unchecked): Thrown {
  const value = { ...statedFacts(error), ...factsIn(facts) };
  Reflect.defineProperty(error, FACTS, { value, configurable: true });
  return error;
}

/** The facts that {@link withFacts} gave to this error. Never throws. */
export function statedFacts(error: Error): FailureFacts {
  try {
    return factsIn(Reflect.get(error, FACTS));
  } catch {
    return {};
  }
}

/** The well-formed facts of a failure, and nothing else of it. */
export function factsIn(given: Unchecked = {}): FailureFacts {
  const { node, step, exitCode, signal, undoOf, status } = given;
  return {
    ...(isText(node) && { node: shortened(node, NAME_LENGTH_MAX) }),
    ...(isText(step) && { step: shortened(step, NAME_LENGTH_MAX) }),
    ...(isExitCode(exitCode) && { exitCode }),
    ...(isText(signal) && SIGNAL.test(signal) && { signal }),
    ...(isText(undoOf) && { undoOf }),
    ...(isStatus(status) && { status }),
  };
}

function isText(value: unknown): value is string {
  return typeof value === "string" && value !== "";
}

function isStatus(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= 999;
}

function isExitCode(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= 0 && value <= 255;
}

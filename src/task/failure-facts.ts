/**
 * Attaches a few details to an error that say where and how the work failed: the node, the step, a
 * program's exit code, and so on. They are called *facts* here, and are stored with the failure.
 *
 * Alerts show these facts to outside services, so they must not contain user data. Only etask's own
 * code sets them, with {@link withFacts}, under a symbol. A property of the same name on a user's
 * error may hold anything, and is not read. The exception is `status`, which is accepted only as a
 * small number.
 */
import { shortened } from "../base/text/printable.ts";
import { unlessThrows } from "../base/unless-throws.ts";

/** The facts of a stored failure. An error inherits those of its cause, unless it has its own. */
export interface FailureFacts {
  readonly node?: string;
  readonly step?: string;
  readonly exitCode?: number;
  /** The signal that ended a program, such as `SIGKILL`. */
  readonly signal?: string;
  /** The id of the task that could not undo its steps. */
  readonly undoOf?: string;
  /** A status code, such as that of an HTTP response. */
  readonly status?: number;
}

type Unchecked = { readonly [Fact in keyof FailureFacts]?: unknown };

/** A registered symbol, because the error may come from another copy of the package. */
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
  return unlessThrows(() => factsIn(Reflect.get(error, FACTS))) ?? {};
}

/** Picks the facts from an object, and drops any that are malformed. */
export function factsIn(given: Unchecked = {}): FailureFacts {
  const { node, step, exitCode, signal, undoOf, status } = given;
  return {
    ...(isText(node) && { node: shortened(node, NAME_LENGTH_MAX) }),
    ...(isText(step) && { step: shortened(step, NAME_LENGTH_MAX) }),
    ...(isIntegerIn(exitCode, 0, 255) && { exitCode }),
    ...(isText(signal) && SIGNAL.test(signal) && { signal }),
    ...(isText(undoOf) && { undoOf }),
    ...(isIntegerIn(status, 1, 999) && { status }),
  };
}

function isText(value: unknown): value is string {
  return typeof value === "string" && value !== "";
}

function isIntegerIn(value: unknown, min: number, max: number): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= min && value <= max;
}

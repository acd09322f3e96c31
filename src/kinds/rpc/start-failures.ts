/**
 * Recognizes errors which mean that an agent's method could not start its program, for example
 * because the command is not installed. That is the node's fault. So a task that chooses its agent
 * by labels loses only the attempt, and workers avoid a node on which a method keeps failing so.
 *
 * The error's code alone does not prove that nothing ran, because a method may throw such an error
 * after other work. A task with `atMostOnce` is therefore retried only if the agent has also set
 * `notStarted` on the error.
 */
import type { Clock } from "../../base/time/clock.ts";

/** How long a node is avoided after its last failure. */
const AVOID_MS = 30_000;
/** Failures in a row before a node is avoided. Fewer would not show up in the findings. */
const FAILURES_MIN = 5;

const START_FAILURE_CODES: readonly unknown[] = ["COMMAND_NOT_FOUND", "COMMAND_NOT_EXECUTABLE"];

interface ErrorFields {
  readonly code?: unknown;
  readonly notStarted?: unknown;
}

/** Marks the error of a method that has done nothing, because its program did not start. */
export function markNotStarted(error: Error): Error {
  return Object.assign(error, { notStarted: true });
}

/** Whether an error is marked `notStarted`. A `COMMAND_FAILED` is if the node lacked resources. */
export function isNotStarted(error: unknown): boolean {
  const { code, notStarted } = Object(error) as ErrorFields;
  return notStarted === true && (START_FAILURE_CODES.includes(code) || code === "COMMAND_FAILED");
}

/** Whether an error, or a stored failure, says that a program could not be started. */
export function isStartFailure(error: unknown): boolean {
  return START_FAILURE_CODES.includes((Object(error) as ErrorFields).code) || isNotStarted(error);
}

/** The methods that an agent has lately failed to start for this worker. */
export class StartFailures {
  readonly #clock: Clock;
  /** By method, the failures since its last success. Bounded by the worker's task types. */
  readonly #methods = new Map<string, { readonly count: number; readonly at: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  failed(method: string): void {
    const count = (this.#methods.get(method)?.count ?? 0) + 1;
    this.#methods.set(method, { count, at: this.#clock.monotonic() });
  }

  succeeded(method: string): void {
    this.#methods.delete(method);
  }

  /** Whether another call of the method would most likely fail, too. */
  keepsFailing(method: string): boolean {
    const { count = 0, at = 0 } = this.#methods.get(method) ?? {};
    return count >= FAILURES_MIN && this.#clock.monotonic() < at + AVOID_MS;
  }
}

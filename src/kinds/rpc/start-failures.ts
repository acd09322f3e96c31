/**
 * Recognizes that an agent could not start a program. That is the fault of the node, so a task with
 * labels loses only its attempt, and workers keep such tasks away from the node.
 *
 * The error's code alone does not prove that nothing ran: a method may pass on such an error after
 * other work. So a task with `atMostOnce` is retried only if the error has the agent's marker.
 */
import type { Clock } from "../../base/time/clock.ts";

/** A node is avoided for so long after so many failures. Fewer would not show in the findings. */
const AVOID_MS = 30_000;
const FAILURES_MIN = 5;

const CODES: readonly unknown[] = ["COMMAND_NOT_FOUND", "COMMAND_NOT_EXECUTABLE"];

interface ErrorFacts {
  readonly code?: unknown;
  readonly notStarted?: unknown;
}

/** Marks the error of a method that has done nothing, because its program did not start. */
export function markNotStarted(error: Error): Error {
  return Object.assign(error, { notStarted: true });
}

/** Whether an error has that marker. `COMMAND_FAILED` has it if the node lacked resources. */
export function isNotStarted(error: unknown): boolean {
  const { code, notStarted } = Object(error) as ErrorFacts;
  return notStarted === true && (CODES.includes(code) || code === "COMMAND_FAILED");
}

/** Whether an error, or a stored failure, says that a program could not be started. */
export function isStartFailure(error: unknown): boolean {
  return CODES.includes((Object(error) as ErrorFacts).code) || isNotStarted(error);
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

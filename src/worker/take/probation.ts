import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { aloneMs, isSuspect } from "../../broker/moves/suspects.ts";
import type { ReadyRecord } from "../../task/records/records.ts";

/**
 * Finds out whether a task crashes its workers. A suspect is a task that was running on several
 * workers when those died, and so may be the cause. After a worker takes a suspect, it takes
 * nothing else until the suspect has ended or its probation time (`aloneMs`) is over. If the worker
 * dies in that time, the suspect is known to be the last task that it started.
 */
export class Probation {
  readonly #clock: Clock;
  readonly #onEnd: () => void;
  readonly #suspects = new Map<string, ReadyRecord>();
  #cancelTimer: CancelTimer = () => {};

  /** `onEnd` is called when other tasks may be taken again. */
  constructor(clock: Clock, onEnd: () => void) {
    this.#clock = clock;
    this.#onEnd = onEnd;
  }

  /** The suspect that keeps the worker from taking other tasks; the first, if there are several. */
  get suspect(): ReadyRecord | undefined {
    return this.#suspects.size === 0 ? undefined : this.#suspects.values().next().value;
  }

  /** Called for each task that is being taken. Starts the probation if the task is a suspect. */
  begin(task: ReadyRecord): void {
    if (!isSuspect(task)) return;
    this.#suspects.set(task.id, task);
    this.#cancelTimer();
    this.#cancelTimer = this.#clock.after(aloneMs(task), () => this.end());
  }

  /** Notes that a task no longer runs here, or never did. */
  ended(id: string): void {
    if (this.#suspects.delete(id) && this.#suspects.size === 0) this.end();
  }

  /** Lets the worker take other tasks again. */
  end(): void {
    this.#cancelTimer();
    this.#suspects.clear();
    this.#onEnd();
  }
}

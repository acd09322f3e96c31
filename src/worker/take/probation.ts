import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { aloneMs, isSuspect } from "../../broker/moves/suspects.ts";
import type { ReadyRecord } from "../../task/records/records.ts";

/**
 * Isolates *suspects*: tasks that were running on several workers when those died, and may be the
 * cause. After a worker takes one, it takes nothing else until the suspect has ended, or for a
 * while. If the worker dies in that time, the suspect is known to be the last task that it started.
 */
export class Probation {
  readonly #clock: Clock;
  readonly #onEnd: () => void;
  readonly #suspects = new Map<string, ReadyRecord>();
  #cancelTimer: CancelTimer = () => {};

  /** `over` is called when other tasks may be taken again. */
  constructor(clock: Clock, over: () => void) {
    this.#clock = clock;
    this.#onEnd = over;
  }

  /** The suspect beside which nothing else may be taken; the first one of several. */
  get suspect(): ReadyRecord | undefined {
    return this.#suspects.size === 0 ? undefined : this.#suspects.values().next().value;
  }

  /** Notes that a task is being taken. Only a suspect matters. */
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

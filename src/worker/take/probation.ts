import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { aloneMs, isSuspect } from "../../broker/moves/suspects.ts";
import type { ReadyRecord } from "../../task/records/records.ts";

/**
 * Suspects that have just been taken: tasks that were lost with several workers. Nothing else is
 * taken until they have ended, or for a while. If the worker dies in that time, they are known to
 * be the last tasks that it started.
 */
export class Probation {
  readonly #clock: Clock;
  readonly #over: () => void;
  readonly #suspects = new Map<string, ReadyRecord>();
  #cancelTimer: CancelTimer = () => {};

  /** `over` is called when other tasks may be taken again. */
  constructor(clock: Clock, over: () => void) {
    this.#clock = clock;
    this.#over = over;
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
    this.#over();
  }
}

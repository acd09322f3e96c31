/** Which work a replay has passed since it ended, so that a return may skip it (D1, D10, D11). */
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import type { Call } from "./call.ts";

/** The work of one workflow. */
export class PassedWork {
  /** By name, the revision that has stored its success. */
  readonly #endedAt = new Map<string, number>();
  /** The same, except that a map counts from its own record, which comes after its last task. */
  readonly #recordedAt = new Map<string, number>();
  readonly #requestedAgain = new Set<string>();
  /** The children and tasks of maps that have started, and not ended. */
  readonly #openTasks = new Set<string>();
  /** The revision at which the last attempt began that has gone to sleep. */
  #replayedAt = 0;

  /** A map has succeeded with its last task, although its own record says so only later. */
  succeeded(name: string, revision: number): void {
    if (this.#endedAt.has(name)) return;
    this.#recordedAt.set(name, revision);
    const ofTasks = [...this.#endedAt].flatMap(([task, at]) =>
      task.startsWith(`${name}.`) ? at : [],
    );
    this.#endedAt.set(name, ofTasks.length > 0 ? Math.max(...ofTasks) : revision);
  }

  /** A child, or a task of a map, has changed its state. */
  childMoved(name: string, state: StateRecord["state"], revision: number): void {
    if (isFinal(state)) this.#openTasks.delete(name);
    else this.#openTasks.add(name);
    if (state === "succeeded") this.succeeded(name, revision);
  }

  isUnderWay(name: string): boolean {
    return [...this.#openTasks].some((task) => task === name || task.startsWith(`${name}.`));
  }

  /** An attempt is over. `takenAt` is the revision at which it began. */
  replayed(call: Call, takenAt: number, hasSlept: boolean): void {
    if (hasSlept) this.#replayedAt = takenAt;
    for (const name of call.requests.keys())
      if (this.#hadEnded(name, takenAt)) this.#requestedAgain.add(name);
  }

  /** Whether etask must know that a replay has passed it. */
  isSurelyPassed(name: string): boolean {
    return (this.#recordedAt.get(name) ?? Number.POSITIVE_INFINITY) <= this.#replayedAt;
  }

  /** Whether it has succeeded, and no replay has passed it since, not even one that crashed. */
  isFresh(name: string): boolean {
    const isPassed = this.#requestedAgain.has(name) || this.#hadEnded(name, this.#replayedAt);
    return this.#endedAt.has(name) && !isPassed;
  }

  #hadEnded(name: string, revision: number): boolean {
    return (this.#endedAt.get(name) ?? Number.POSITIVE_INFINITY) <= revision;
  }
}

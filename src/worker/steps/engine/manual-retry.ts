/** Decides which failures run again after a manual retry (rule 10), and which races reopen. */
import { isRaceKey } from "../../../task/keys/step-keys.ts";
import {
  type PassedSteps,
  type Remembered,
  raceIn,
  type StepRecord,
} from "../../../task/step-record.ts";
import type { TaskRead } from "./journal.ts";

/** Whether the records say that a step has succeeded. */
export function hasSucceeded({ record }: Remembered, task: TaskRead | undefined): boolean {
  if (record.error) return false;
  return record.kind === "task" ? task?.state?.state === "succeeded" : record.done === 1;
}

/** The generation of the workflow in which a step failed; `undefined` if it has not failed. */
export function failedIn({ record }: Remembered, task: TaskRead | undefined): number | undefined {
  if (record.error) return record.generation ?? 1;
  return task?.failed && (task.failed.spec.parent?.generation ?? 0);
}

/** Tries count from 1 after a manual retry, but `ctx.attempt` keeps growing by this field. */
export function retriedBefore(
  record: StepRecord | undefined,
  current: number,
): Pick<StepRecord, "retried"> {
  const { retried: before = 0, tries = 1, generation = 1 } = record ?? {};
  const retried = before + (generation < current ? Math.max(0, tries - 1) : 0);
  return retried > 0 ? { retried } : {};
}

/** The effect of manual retries on the history of a task. */
export class ManualRetry {
  /** The keys of races that were won by a failure which runs again. */
  readonly reopened: string[] = [];
  readonly #generation: number;
  readonly #fatal: NonNullable<PassedSteps["fatal"]>;
  /** Failures in response to which a step has succeeded. */
  readonly #handled = new Set<string>();
  readonly #losers = new Set<string>();
  /** The steps of the reopened races. */
  readonly #racing = new Set<string>();

  constructor(
    generation: number,
    records: ReadonlyMap<string, Remembered>,
    tasks: ReadonlyMap<string, TaskRead>,
    fatal: PassedSteps["fatal"] = {},
  ) {
    this.#generation = generation;
    this.#fatal = fatal;
    for (const [key, stored] of records) {
      if (isRaceKey(key) || !hasSucceeded(stored, tasks.get(key))) continue;
      for (const failure of stored.record.handles ?? []) this.#handled.add(failure);
    }
    const runsAgain = (key: string) => {
      const stored = records.get(key);
      const failure = stored && failedIn(stored, tasks.get(key));
      return failure !== undefined && this.forgets(key, failure);
    };
    const races = [...records].flatMap(([key, stored]) => {
      const race = isRaceKey(key) ? raceIn(stored) : undefined;
      return race ? [{ key, ...race, mayReopen: race.failures?.some(runsAgain) }] : [];
    });
    for (const { lost, mayReopen } of races) {
      if (!mayReopen) for (const key of lost) this.#losers.add(key);
    }
    // A race within the loser of another one stays as it is.
    for (const { key, failures, steps = [] } of races) {
      if (!failures?.some(runsAgain)) continue;
      this.reopened.push(key);
      for (const step of steps) this.#racing.add(step);
    }
  }

  /** Whether a step that failed in that generation runs again. */
  forgets(key: string, generation: number): boolean {
    const wasFatal = Object.hasOwn(this.#fatal, key) && (this.#fatal[key] ?? 0) >= generation;
    return this.redoes(key, generation) && (wasFatal || !this.#handled.has(key));
  }

  /** The same for a failure that the handler has not received as an error. */
  redoes(key: string, generation: number): boolean {
    return generation < this.#generation && !this.#losers.has(key);
  }

  /** Whether a wait keeps its deadline. Otherwise its timeout counts from the retry. */
  keepsDeadline(key: string): boolean {
    return this.#racing.has(key) || this.#losers.has(key);
  }
}

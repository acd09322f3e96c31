/**
 * Which failures run again after a manual retry (rule 10), and which races reopen. The engine and
 * the plan of a retry both ask this class. It gets the failures that stay from the task's spec,
 * where the retry has stored them (`broker/retry/decision.ts`).
 */
import { isRaceKey } from "../keys/step-keys.ts";
import type { StoredTask } from "../read/task-reader.ts";
import { generationOf } from "../records/current.ts";
import type { SpecRecord } from "../records/records.ts";
import type { StateRecord } from "../records/state-record.ts";
import { type PassedSteps, raceIn, type StoredStep } from "./step-record.ts";

/** What the caller of a retry says about steps, by their names. */
export interface RetryChoice {
  /** The step from which the task runs again. */
  readonly from?: string;
  /** Failures, waits and stale steps that run again in any case. A child's are `child/step`. */
  readonly rerun?: readonly string[];
}

/** The task of a step. */
export interface StepTask {
  readonly state?: StateRecord | undefined;
  /** All of its records, if it has ended without success. */
  readonly failed?: StoredTask | undefined;
}

/** The failed steps that a retry keeps. compat(data): `undefined` for a retry before 0.4.0. */
export function keptIn({ retried }: SpecRecord, generation: number): readonly string[] | undefined {
  return retried?.generation === generation ? retried.keeps : undefined;
}

/** Whether the records say that a step has succeeded. */
export function hasSucceeded({ record }: StoredStep, task: StepTask | undefined): boolean {
  if (record.error) return false;
  return record.kind === "task" ? task?.state?.state === "succeeded" : record.done === 1;
}

/** The workflow's generation (1 + manual retries) in which a step failed; else `undefined`. */
export function failedIn({ record }: StoredStep, task: StepTask | undefined): number | undefined {
  if (record.error) return generationOf(record);
  return task?.failed && (task.failed.spec.parent?.generation ?? 0);
}

/** The effect of manual retries on the history of a task. */
export class ManualRetry {
  /** The keys of races that were won by a failure which runs again. */
  readonly reopened: string[] = [];
  readonly #generation: number;
  readonly #fatal: NonNullable<PassedSteps["fatal"]>;
  readonly #kept: ReadonlySet<string>;
  /** Only without `kept`: the failures that the handler has handled by a step which succeeded. */
  readonly #handled = new Set<string>();
  readonly #losers = new Set<string>();
  /** The steps of the reopened races. */
  readonly #racing = new Set<string>();

  constructor(
    generation: number,
    records: ReadonlyMap<string, StoredStep>,
    tasks: ReadonlyMap<string, StepTask>,
    fatal: PassedSteps["fatal"] = {},
    kept?: readonly string[],
    isForgotten: (key: string) => boolean = () => false,
  ) {
    this.#kept = new Set(kept);
    this.#generation = generation;
    this.#fatal = fatal;
    for (const [key, stored] of kept ? [] : records) {
      if (isRaceKey(key) || !hasSucceeded(stored, tasks.get(key))) continue;
      for (const failure of stored.record.handles ?? []) this.#handled.add(failure);
    }
    const runsAgain = (key: string) => {
      const stored = records.get(key);
      if (!stored) return isForgotten(key);
      const failure = failedIn(stored, tasks.get(key));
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
    if (this.#kept.has(key)) return false;
    return generation < this.#generation && !this.#losers.has(key);
  }

  /** Whether a wait keeps its deadline. Otherwise its timeout counts from the retry. */
  keepsDeadline(key: string): boolean {
    return this.#racing.has(key) || this.#losers.has(key);
  }
}

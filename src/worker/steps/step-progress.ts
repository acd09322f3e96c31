/**
 * Derives a workflow's progress from its steps, for handlers that do not report progress
 * themselves.
 *
 * The percentage is the share of steps that have ended, where each child of a `ctx.map` counts as
 * one. Unless a map collects its failures, only its successful children count. The steps that a
 * handler will still request are unknown, except in a canvas (a fixed chain or group of tasks). So
 * when more steps appear, the percentage stays until the share has caught up. It never goes back,
 * and never reaches 100.
 *
 * While the handler is in memory, a higher percentage is written at most once in {@link PERIOD_MS}.
 * When the task goes to sleep, the percentage is saved with its state, along with what each child
 * is worth. From then on, the workers that finish the children update it (`run/steps-ended.ts`).
 */

import { CANVAS } from "../../base/values/canvas-names.ts";
import { type CanvasInput, partsOf } from "../../canvas/plan.ts";
import { STEPS_PERCENT_MAX } from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { Step } from "./engine/step.ts";
import type { StepsRun, StepsWorker } from "./steps-run.ts";

const PERIOD_MS = 1_000;

/** Measures and reports the progress of one attempt. */
export class StepProgress {
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  #measuredAt: number;
  /** An earlier attempt may have stored a figure that has not been read yet. */
  #mayHaveStored: boolean;
  /** Nothing is reported, because the handler reports progress itself, or the task is a chunk. */
  #isSilent: boolean;
  #percent = 0;
  /** The percentage that was last stored. */
  #reported = 0;

  constructor(deps: StepsWorker, run: StepsRun) {
    this.#deps = deps;
    this.#run = run;
    this.#measuredAt = deps.runtime.clock.monotonic();
    this.#mayHaveStored = run.attempt.ready.attempt !== undefined;
    // A chunk calls its handler for several inputs, so the steps of one call say nothing.
    this.#isSilent = run.spec?.chunk === true;
  }

  /**
   * Called whenever the handler waits in memory. Reports a higher percentage if the period is over.
   * Returns the milliseconds after which to call this again if nothing else happens.
   */
  async awake(steps: Iterable<Step>): Promise<number> {
    if (this.#isSilent) return Number.POSITIVE_INFINITY;
    const leftMs = this.#measuredAt + PERIOD_MS - this.#deps.runtime.clock.monotonic();
    if (leftMs > 0) return leftMs;
    this.#measuredAt += PERIOD_MS - leftMs;
    await this.#update(steps);
    if (!this.#isSilent && this.#percent > this.#reported) this.#report(true);
    return Number.POSITIVE_INFINITY;
  }

  /** Called when the task falls asleep. Returns the percentage that each child task is worth. */
  async asleep(steps: Iterable<Step>): Promise<{ readonly share?: number }> {
    if (this.#isSilent) return {};
    const left = await this.#update(steps);
    if (this.#isSilent || !this.#report(false)) return {};
    return left > 0 && Number.isFinite(left) ? { share: (100 - this.#percent) / left } : {};
  }

  /**
   * Reports the percentage: now if `goesOn`, else with the outcome. Returns false if the handler
   * reports its own.
   */
  #report(goesOn: boolean): boolean {
    this.#reported = this.#percent;
    this.#isSilent = !this.#run.stepsAt(this.#percent, goesOn);
    return !this.#isSilent;
  }

  /** Updates the figure. Returns the number of steps left; `Infinity` while unknown. */
  async #update(steps: Iterable<Step>): Promise<number> {
    if (this.#mayHaveStored) await this.#readStored();
    const { known, ended } = tallyOf(steps, this.#run.spec);
    // The size of a step with many tasks may be unknown until the first ones have started.
    const percent = known > 0 ? Math.min((100 * ended) / known, STEPS_PERCENT_MAX) : 0;
    this.#percent = Math.max(this.#percent, percent);
    return known - ended;
  }

  /** Reads the progress from before this attempt, and whether the handler reported it. */
  async #readStored(): Promise<void> {
    const { id } = this.#run.attempt;
    const entry = await this.#deps.store.get(taskKey(id, "progress"));
    const before = entry && readOr(entry, decodeProgress);
    this.#mayHaveStored = false;
    if (!before) return;
    this.#isSilent = before.bySteps === undefined;
    this.#percent = before.percent;
    this.#reported = before.percent;
  }
}

/** Counts all steps and the ended ones. For a canvas, adds the steps that it will still request. */
function tallyOf(steps: Iterable<Step>, spec: SpecRecord | undefined) {
  // `lists` counts the maps, `tasks` the other steps, and `longest` is the size of the largest map.
  const sum = { known: 0, ended: 0, tasks: 0, lists: 0, longest: 1 };
  for (const { work, kind, hasEnded } of steps) {
    const tally = work.tally?.() ?? { known: 1, ended: hasEnded ? 1 : 0 };
    sum.known += tally.known;
    sum.ended += tally.ended;
    sum[kind === "tasks" ? "lists" : "tasks"] += 1;
    if (kind === "tasks") sum.longest = Math.max(sum.longest, tally.known);
  }
  if (spec?.name !== CANVAS) return sum;
  const { tasks, lists } = partsOf((spec.input as CanvasInput).plan);
  // A later map usually runs over the results of an earlier one, so it is assumed to be as long.
  const ahead = tasks - sum.tasks + (lists - sum.lists) * sum.longest;
  return { known: sum.known + ahead, ended: sum.ended };
}

/**
 * Derives a workflow's progress from its steps, for handlers that report none themselves.
 *
 * The percentage is the share of steps that have ended, where each child of a `ctx.map` counts as
 * one. Unless a map collects its failures, only its successful children count. The steps that a
 * handler will still request are unknown, except in a canvas (a fixed chain or group of tasks). So
 * when more steps appear, the percentage stays until the share has caught up. It never goes back,
 * and never reaches 100.
 *
 * That is only an estimate, so the counts of the open maps are stored too, for the dashboard.
 *
 * While the handler is in memory, a change is written at most once in {@link PERIOD_MS}.
 * When the task goes to sleep, the percentage is saved with its state, along with what each child
 * is worth. From then on, the workers that finish the children update it (`run/steps-ended.ts`).
 */

import { isDeepStrictEqual } from "node:util";
import { CANVAS } from "../../base/values/canvas-names.ts";
import { type CanvasInput, countPlanTasks } from "../../canvas/plan.ts";
import { STEPS_PERCENT_MAX } from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import type { MapsProgress } from "../../task/records/entry-records.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { Step } from "./engine/step.ts";
import type { StepsRun, StepsWorker } from "./steps-run.ts";

const PERIOD_MS = 1_000;

/** Measures and reports the progress of one attempt. */
export class StepProgress {
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  #measuredAt: number;
  /** An earlier attempt may have stored a percentage that has not been read yet. */
  #mustReadStored: boolean;
  /** Set for a chunk, and once it turns out that the handler reports progress itself. */
  #isDisabled: boolean;
  #percent = 0;
  #reportedPercent = 0;
  #maps: MapsProgress | undefined;
  #reportedMaps: MapsProgress | undefined;

  constructor(deps: StepsWorker, run: StepsRun) {
    this.#deps = deps;
    this.#run = run;
    this.#measuredAt = deps.runtime.clock.monotonic();
    this.#mustReadStored = run.attempt.ready.attempt !== undefined;
    // A chunk calls its handler for several inputs, so the steps of one call say nothing.
    this.#isDisabled = run.spec?.chunk === true;
  }

  /**
   * Called whenever the handler waits in memory. Reports a change if the period is over.
   * Returns the milliseconds after which to call this again if nothing else happens.
   */
  async reportIfDue(steps: Iterable<Step>): Promise<number> {
    if (this.#isDisabled) return Number.POSITIVE_INFINITY;
    const now = this.#deps.runtime.clock.monotonic();
    const leftMs = this.#measuredAt + PERIOD_MS - now;
    if (leftMs > 0) return leftMs;
    this.#measuredAt = now;
    await this.#measure(steps);
    const haveMapsChanged = !isDeepStrictEqual(this.#maps, this.#reportedMaps);
    if (this.#percent > this.#reportedPercent || haveMapsChanged) this.#report("now");
    return Number.POSITIVE_INFINITY;
  }

  /** Returns as `share` the percentage that each remaining child task is worth, if known. */
  async reportBeforeSleep(steps: Iterable<Step>): Promise<{ readonly share?: number }> {
    if (this.#isDisabled) return {};
    const remaining = await this.#measure(steps);
    this.#report("with the outcome");
    const hasShare = !this.#isDisabled && remaining > 0 && Number.isFinite(remaining);
    return hasShare ? { share: (100 - this.#percent) / remaining } : {};
  }

  #report(when: "now" | "with the outcome"): void {
    if (this.#isDisabled) return;
    this.#reportedPercent = this.#percent;
    this.#reportedMaps = this.#maps;
    const progress = { percent: this.#percent, maps: this.#maps };
    const isAccepted = this.#run.setProgressFromSteps(progress, when === "now");
    this.#isDisabled = !isAccepted;
  }

  /** Updates the percentage. Returns the number of steps left; `Infinity` while unknown. */
  async #measure(steps: Iterable<Step>): Promise<number> {
    if (this.#mustReadStored) await this.#readStored();
    const all = [...steps];
    const { total, ended } = countSteps(all, this.#run.spec);
    // The percentage of a canvas is no estimate.
    this.#maps = this.#run.spec?.name === CANVAS ? undefined : countOpenMaps(all);
    const percent = total > 0 ? Math.min((100 * ended) / total, STEPS_PERCENT_MAX) : 0;
    this.#percent = Math.max(this.#percent, percent);
    return total - ended;
  }

  async #readStored(): Promise<void> {
    const entry = await this.#deps.store.get(taskKey(this.#run.attempt.id, "progress"));
    const stored = entry && readOr(entry, decodeProgress);
    this.#mustReadStored = false;
    if (!stored) return;
    // Without `bySteps`, the handler itself has reported it.
    this.#isDisabled = stored.bySteps === undefined;
    this.#percent = stored.percent;
    this.#reportedPercent = stored.percent;
    this.#reportedMaps = stored.maps;
  }
}

/** Returns `undefined` if no map is open, or the size of one is still unknown. */
function countOpenMaps(steps: readonly Step[]): MapsProgress | undefined {
  const sum = { total: 0, ended: 0 };
  for (const { work, hasEnded } of steps) {
    const tally = hasEnded ? undefined : work.tally?.();
    sum.total += tally?.known ?? 0;
    sum.ended += tally?.ended ?? 0;
  }
  return sum.total > 0 && Number.isFinite(sum.total) ? sum : undefined;
}

/** Counts all steps and the ended ones. For a canvas, adds the steps that it will still request. */
function countSteps(steps: Iterable<Step>, spec: SpecRecord | undefined) {
  const sum = { total: 0, ended: 0, maps: 0, otherSteps: 0, largestMap: 1 };
  for (const { work, kind, hasEnded } of steps) {
    const { known: size, ended } = work.tally?.() ?? { known: 1, ended: hasEnded ? 1 : 0 };
    const isMap = kind === "tasks";
    sum.total += size;
    sum.ended += ended;
    sum[isMap ? "maps" : "otherSteps"] += 1;
    if (isMap) sum.largestMap = Math.max(sum.largestMap, size);
  }
  if (spec?.name !== CANVAS) return sum;
  const { tasks: plannedTasks, lists: plannedMaps } = countPlanTasks(
    (spec.input as CanvasInput).plan,
  );
  // A later map usually runs over the results of an earlier one, so it is assumed to be as large.
  const ahead = plannedTasks - sum.otherSteps + (plannedMaps - sum.maps) * sum.largestMap;
  return { total: sum.total + ahead, ended: sum.ended };
}

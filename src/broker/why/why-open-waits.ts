/**
 * Explains for `why` which sleeps, signals and step retries a workflow waits for, when its state
 * does not say so.
 *
 * Normally a waiting workflow is "asleep": its state lists its waits. But the state lists none if
 * the worker stopped or died shortly after a wait began, or if one of several waits has woken the
 * workflow and no worker takes it. In those cases the waits are read from the step records.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Store } from "../../store/store.ts";
import { mailRange } from "../../task/keys/step-keys.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { generationOf, hasSteps } from "../../task/records/current.ts";
import { isCallbackSignal } from "../../task/steps/callback-token.ts";
import { extractForgotten } from "../../task/steps/forgotten-steps.ts";
import { racesIn, readAllSteps, type StepRecord } from "../../task/steps/step-record.ts";
import { because, type WhyReason } from "./reason.ts";
import { leftText } from "./time-left.ts";

/** Most waits that are named, those that end first. */
const WAITS_MAX = 5;

/**
 * Returns one reason that names the open waits, or none. `reasons` are those found so far; they
 * show whether the workflow lacks a worker.
 */
export async function whyOpenWaits(
  store: Store,
  now: number,
  { id, spec, state, cancel }: StoredTask,
  reasons: readonly WhyReason[],
): Promise<readonly WhyReason[]> {
  const has = (code: WhyReason["code"]) => reasons.some((reason) => reason.code === code);
  if (!hasSteps(state) || cancel || spec.ending || has("parent-ended")) return [];
  // Reading all steps is costly, and a workflow that is only queued will soon sleep again.
  const isUnserved = state.state === "pending" && has("no-worker");
  if (!isUnserved && !has("worker-gone") && !has("worker-silent")) return [];
  const { records, notes } = await readAllSteps(store, id);
  // Ignore discarded steps, the losers of races, and steps that the handler no longer reaches.
  extractForgotten(spec, records);
  const lost = new Set(racesIn(records).flatMap((race) => race.lost));
  const isLeftOut = (key: string) =>
    Object.hasOwn(notes.steps, key) && notes.steps[key]?.left !== "resumed";
  const open = [...records]
    .filter(([key]) => !lost.has(key) && !isLeftOut(key))
    .map(([key, { record }]) => ({ name: key, ...record }))
    .filter((step) => isOpenWait(step, generationOf(state), now))
    .sort((a, b) => (a.until ?? Number.MAX_VALUE) - (b.until ?? Number.MAX_VALUE));
  const shown = open.slice(0, WAITS_MAX);
  const texts = await mapConcurrent(shown, (step) => waitText(store, id, step, now));
  // With a signal that has arrived, the workflow may continue at once.
  if (texts.length === 0 || texts.includes(undefined)) return [];
  if (open.length > WAITS_MAX) texts.push(`It has ${open.length} open waits in all`);
  return [because("steps", texts.join(". "), `etask tasks tree ${id}`)];
}

/** Whether a step still waits for a signal or a future time. `generation` counts manual retries. */
function isOpenWait(step: StepRecord, generation: number, now: number): boolean {
  // After a manual retry, only a sleep is sure to keep its deadline.
  if (step.done || (step.kind !== "time" && generationOf(step) !== generation)) return false;
  return step.until === undefined ? step.kind === "signal" : step.until > now;
}

/** Describes one wait. Returns `undefined` if the step's signal has arrived. */
async function waitText(
  store: Store,
  id: string,
  { kind, name, of = name, until }: StepRecord & { readonly name: string },
  now: number,
): Promise<string | undefined> {
  const left = until === undefined ? undefined : leftText(until - now);
  if (kind === "time") return `Step ${name} sleeps for another ${left}`;
  if (kind !== "signal") return `Step ${name} runs again in ${left}`;
  // `mailRange` holds the workflow's unread signals, and `of` is the name of the signal.
  const { entries } = await store.range(mailRange(id, of), { limit: 1 });
  if (entries.length > 0) return undefined;
  const what = isCallbackSignal(of) ? "its callback" : `signal ${of}`;
  return `Step ${name} waits for ${what}${left ? `, and times out in ${left}` : ""}`;
}

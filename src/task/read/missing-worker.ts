/** Checks whether any live worker could take a task. Used by `why`, the diagnosis and the log. */

import { canRun, kindOf } from "../../base/values/canvas-names.ts";
import { shown } from "../../base/values/options.ts";
import { taskNameOfHook } from "../keys/hook-names.ts";
import { takesFrom } from "../keys/names.ts";
import { currentState } from "../records/current.ts";
import { positionOf } from "../records/position.ts";
import type { LiveWorker } from "./live-workers.ts";
import type { StoredTask } from "./task-reader.ts";

/** Why no live worker can run a task, and how to fix that. */
export interface MissingWorker {
  readonly code: "no-worker" | "unknown-kind";
  readonly text: string;
  readonly remedy: string;
  /** The first statement of `text` and the rest, if it has several. */
  readonly headline?: string;
  readonly details?: readonly string[];
  /** For a task with `ownWorker`: the next step, which `text` ends with. `remedy` only reads. */
  readonly hint?: string;
  readonly command?: string;
  readonly needsOwnWorker?: true;
}

/** The next step for tasks with `ownWorker`, which `etask worker` cannot run. */
export const START_OWN_WORKER = "Start the application's own program that has the worker";

/** The workers that take tasks from a queue. */
export function workersOf(workers: readonly LiveWorker[], queue: string): LiveWorker[] {
  return workers.filter(({ queues }) => takesFrom(queues, queue));
}

/** The workers that can run a task; if there are none, also what is missing. */
export function workersFor(
  workers: readonly LiveWorker[],
  { spec, state }: Pick<StoredTask, "spec" | "state">,
): { readonly able: readonly LiveWorker[]; readonly missing?: MissingWorker } {
  const { queue } = positionOf(spec, state);
  const serving = workersOf(workers, queue);
  const able = serving.filter(({ kinds }) => canRun(kinds, spec.name));
  if (able.length > 0) return { able };
  if (spec.ownWorker) return { able, missing: missingOwnWorker(queue, spec.name, serving) };
  const remedy = `etask worker --app FILE --queue ${queue}`;
  if (serving.length === 0) {
    const text = `No live worker serves queue ${queue}`;
    return { able, missing: { code: "no-worker", remedy, ...withRelease(text, state?.release) } };
  }
  const [lack, fix] = lackOf(spec.name);
  const headline = `No worker on queue ${queue} ${lack}`;
  const words = { text: `${headline}: ${fix}`, headline, details: [`To fix that, ${fix}`] };
  return { able, missing: { code: "unknown-kind", remedy, ...words } };
}

function missingOwnWorker(
  queue: string,
  name: string,
  serving: readonly LiveWorker[],
): MissingWorker {
  const [code, headline] =
    serving.length === 0
      ? (["no-worker", `No live worker serves queue ${queue}`] as const)
      : (["unknown-kind", `No worker on queue ${queue} knows the task ${name}`] as const);
  const command = "etask workers list";
  const words = {
    text: `${headline}. ${START_OWN_WORKER}`,
    headline,
    hint: `${START_OWN_WORKER}.`,
  };
  return { code, ...words, remedy: command, command, needsOwnWorker: true };
}

/** A worker with other code may not fit the task's history. */
function withRelease(headline: string, release: string | undefined) {
  if (release === undefined) return { text: headline };
  const lastRun = `The task last ran on release ${shown(release)}`;
  return { text: `${headline}. ${lastRun}`, headline, details: [lastRun] };
}

/** What the workers lack, and how they get it. */
function lackOf(name: string): [lack: string, fix: string] {
  const hooked = taskNameOfHook(name);
  if (hooked !== undefined)
    return [`has a task ${hooked} with onFailed`, "deploy the hook, or cancel this task"];
  const fix = "list it in createApp({ tasks }), or export it from the worker's app module";
  return [`knows the task ${kindOf(name) ?? name}`, fix];
}

/**
 * For a scheduled task: why no live worker could run it once it is due, if that is a problem.
 *
 * It is none if the task may be meant for a program that calls `app.tasks.take`. Nor is a queue
 * without workers, which may be scaled to zero. The exception is a sleeping workflow whose queue
 * has no worker while other workers are alive.
 */
export function missingWhenDue(
  workers: readonly LiveWorker[],
  { spec, state }: Pick<StoredTask, "spec" | "state">,
): MissingWorker | undefined {
  if (currentState(spec, state).state !== "scheduled") return undefined;
  // A caller of `take` is registered as a worker without queues. The task may be meant for it if it
  // was the last to have the task, or if nobody has had the task yet.
  const takers = workers.filter(({ queues }) => queues.length === 0);
  if (takers.some(({ id }) => id === (state?.worker ?? id))) return undefined;
  const { missing } = workersFor(workers, { spec, state });
  const isLeftBehind = state?.asleep && takers.length < workers.length;
  return missing?.code === "no-worker" && !isLeftBehind ? undefined : missing;
}

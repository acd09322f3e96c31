/**
 * Decides whether a task may start in this worker now, and if not, why.
 *
 * Everything that a worker takes is checked here: tasks in the windows of its shards and subqueues
 * (`picker.ts`), and tasks that become ready when another one ends here (`next-taker.ts`). Each
 * rule is one function in one of the lists below, next to its text.
 *
 * The store checks again by the guards of the take, so a rule with outdated data costs a refused
 * take. An obstacle that has lasted for a second is reported to people (`unused-slots.ts`).
 */

import type { Runtime } from "../../base/async/loop.ts";
import { counted } from "../../base/text/counted.ts";
import { isPreemptible, isTooLate, type ReadyEntry } from "../../broker/moves/take.ts";
import type { Registry } from "../../task/define/registry.ts";
import { ALL_QUEUES } from "../../task/keys/names.ts";
import { lossesOf } from "../../task/records/current.ts";
import type { ObstacleCode } from "../../task/records/member-records.ts";
import { concurrencyMax, type ResolvedWorkerOptions } from "../worker-options.ts";
import type { RetryHandoff } from "./arbiter/retry-handoff.ts";
import type { EndedTrees } from "./ended-trees.ts";
import type { OldHandlers } from "./old-handlers.ts";
import type { Probation } from "./probation.ts";
import type { QueueSettings } from "./queue-settings.ts";
import type { Slots } from "./slots.ts";
import type { Fit } from "./task-batches.ts";

/** Why a task does not start. */
export interface StartObstacle {
  /** Only an {@link ObstacleCode} is reported. `over`: the Beat will end the task. */
  readonly code: ObstacleCode | "over" | "elsewhere" | "kind-unknown" | "places-taken" | "taking";
  /** Completes the sentence "worker X …" while a task of `queue` waits. */
  text(queue: string): string;
}

/** The facts that decide whether a worker may run a task at all. */
export interface WorkerFacts {
  readonly options: Pick<ResolvedWorkerOptions, "concurrency" | "scale" | "idle" | "queues">;
  readonly tasks: Pick<Registry, "find">;
  /** Trees whose remaining tasks must not start. */
  readonly endedTrees: Pick<EndedTrees, "has">;
  readonly oldHandlers: Pick<OldHandlers, "has">;
}

/** The facts that decide whether a worker may start a task now. */
export interface Here extends WorkerFacts {
  readonly slots: Slots;
  readonly settings: QueueSettings;
  readonly probation: Probation;
  readonly retries: Pick<RetryHandoff, "waitMs">;
  /** Queues with strict order that have a take under way: one at a time, see `taker.ts`. */
  readonly strictTakes: ReadonlySet<string>;
  readonly runtime: Runtime;
  /** Whether the host has headroom for idle tasks. */
  hasHeadroom(): boolean;
}

type WorkerRule = (task: ReadyEntry, facts: WorkerFacts) => StartObstacle | undefined;
type QueueRule = (queue: string, here: Here) => StartObstacle | undefined;
type TaskRule = (task: ReadyEntry, here: Here, fit: Fit) => StartObstacle | undefined;

/** The free slots of a queue that starts nothing, not even tasks that need no slot. */
const SHUT = -1;

const OVER = obstacle("over", () => "leaves it to the Beat");
const ELSEWHERE = obstacle("elsewhere", () => "leaves it to other workers");
const KIND_UNKNOWN = obstacle("kind-unknown", () => "does not know its task type");
const PAUSED = obstacle(
  "paused",
  (queue) => `starts no tasks from queue ${queue}, which is paused`,
);
const SLOTS_TAKEN = obstacle("places-taken", () => "has no free slot");
const QUEUE_LIMIT = obstacle(
  "queue-limit",
  (queue) => `is at its concurrency limit for queue ${queue}`,
);
const NO_IDLE_HOST = obstacle("no-idle-host", () => "has no capacity for idle tasks");
const SPARE_SLOT = obstacle("spare-place", () => "reserves its last free slot for non-idle tasks");

const TAKING = obstacle("taking", (queue) => `is taking the first task in queue ${queue}`);

/** Tasks that wait for a permit are never the head of a window, so no rule below sees them. */
export const NO_PERMIT: StartObstacle = obstacle(
  "limit",
  (queue) => `cannot start more tasks from queue ${queue} because of their limits`,
);

/** Tasks that this worker does not run, until the windows are read afresh. */
const OF_WORKER: readonly WorkerRule[] = [
  (entry, { endedTrees }) => (endedTrees.has(entry) ? OVER : undefined),
  ({ record }, { oldHandlers }) => (oldHandlers.has(record.id) ? ELSEWHERE : undefined),
  ({ record, position }, { options }) => {
    if (!position.idle) return undefined;
    // A single slot cannot be left free, so only idle tasks that give it back may run.
    const alone = concurrencyMax(options) === 1 && !isPreemptible(record);
    return !options.idle || alone ? ELSEWHERE : undefined;
  },
  ({ record }, { tasks }) => (tasks.find(record.name) ? undefined : KIND_UNKNOWN),
];

/** Obstacles for all tasks of a queue, including those that need no slot. */
const OF_QUEUE: readonly QueueRule[] = [
  (_queue, { probation }) => (probation.suspect ? besideSuspect(probation.suspect) : undefined),
  (queue, { settings }) => (settings.of(queue).record.paused ? PAUSED : undefined),
  (queue, { strictTakes }) => (strictTakes.has(queue) ? TAKING : undefined),
];

/** Obstacles for one task beside those that {@link Fit} contains already. */
const OF_TASK: readonly TaskRule[] = [
  (task, { runtime }) => (isTooLate(task, runtime.clock.now()) ? OVER : undefined),
  ({ position }, here) => (position.idle && !here.hasHeadroom() ? NO_IDLE_HOST : undefined),
  slotFor,
  (task, here) =>
    isStrict(task.position.queue, here) && here.retries.waitMs(task, "head") > 0
      ? ELSEWHERE
      : undefined,
];

/** The obstacle that keeps a task from starting now beside those in `fit`; `undefined`: none. */
export function obstacleTo(task: ReadyEntry, here: Here, fit: Fit): StartObstacle | undefined {
  const found = foreign(task, here) ?? obstacleIn(task.position.queue, here);
  if (found) return found;
  for (const rule of OF_TASK) {
    const blocked = rule(task, here, fit);
    if (blocked) return blocked;
  }
  return undefined;
}

/** The obstacle that keeps a task from this worker for good. Windows skip such tasks. */
export function foreign(task: ReadyEntry, facts: WorkerFacts): StartObstacle | undefined {
  for (const rule of OF_WORKER) {
    const blocked = rule(task, facts);
    if (blocked) return blocked;
  }
  return undefined;
}

/** The obstacle that keeps all tasks of a queue from starting now; `undefined`: none. */
export function obstacleIn(queue: string, here: Here): StartObstacle | undefined {
  for (const rule of OF_QUEUE) {
    const blocked = rule(queue, here);
    if (blocked) return blocked;
  }
  return undefined;
}

/**
 * Number of slots that more tasks of the queue, or more `idle` ones, may take now; below 0 it is
 * {@link SHUT}.
 */
export function freeSlotsIn(queue: string, here: Here, idle = false): number {
  if (obstacleIn(queue, here)) return SHUT;
  const { concurrency = Number.POSITIVE_INFINITY } = here.settings.of(queue).record;
  const spare = idle && concurrency !== 1 ? 1 : 0;
  return Math.max(0, concurrency - here.slots.used(queue) - spare);
}

/** Whether tasks of the queue start in order, whatever the number of workers. */
export function isStrict(queue: string, { settings }: Pick<Here, "settings">): boolean {
  return settings.of(queue).record.order === "strict";
}

/** The queues of which no further task may start for lack of a slot; `*` stands for all. */
export function fullQueues({ slots, probation, settings }: Here): readonly string[] {
  if (slots.free === 0 || probation.suspect) return [ALL_QUEUES];
  const isFull = (queue: string) =>
    slots.used(queue) >= (settings.of(queue).record.concurrency ?? Number.POSITIVE_INFINITY);
  return slots.queues.filter(isFull).sort();
}

/** Whether an idle task would get a slot in every queue in which another task would. */
export function hasSlotForIdle(here: Here): boolean {
  const { slots } = here;
  const hasOnlySpare = (queue: string) =>
    freeSlotsIn(queue, here) > 0 && freeSlotsIn(queue, here, true) === 0;
  return slots.free >= Math.min(2, slots.capacity) && !slots.queues.some(hasOnlySpare);
}

/**
 * Checks that there is a slot, unless the task fits into a batch that is still gathering.
 *
 * Idle tasks leave one slot free, of the worker and of a queue's own limit, so that the next task
 * that is not idle need not wait. If the worker has a single slot, only idle tasks that give it
 * back start; if the limit of the queue is one, any idle task does.
 */
function slotFor(task: ReadyEntry, here: Here, fit: Fit): StartObstacle | undefined {
  const { queue, idle } = task.position;
  const kind = fit.kindOf(task);
  if (fit.joins(kind)) return undefined;
  const { slots } = here;
  if (freeSlotsIn(queue, here, idle) <= fit.slotsIn(queue)) return QUEUE_LIMIT;
  // These need a slot that is free already. While a task of a strict queue waited for one, another
  // worker would start the task behind it; a batch might keep other tasks waiting for long; and
  // a start under a rate limit would come too late.
  const needsFree =
    kind !== undefined || isStrict(queue, here) || !slots.quickTypes.mayTakeAhead(task.record);
  if (fit.slots >= (needsFree ? Math.min(fit.most, slots.free) : fit.most)) return SLOTS_TAKEN;
  const spare = slots.capacity === 1 && isPreemptible(task.record) ? 0 : 1;
  return idle && slots.free - fit.slots <= spare ? SPARE_SLOT : undefined;
}

function besideSuspect(suspect: NonNullable<Probation["suspect"]>): StartObstacle {
  const what = `task ${suspect.id}, which was lost with ${counted(lossesOf(suspect), "worker")}`;
  return obstacle("beside-suspect", () => `starts no other task alongside ${what}`);
}

function obstacle(code: StartObstacle["code"], text: StartObstacle["text"]): StartObstacle {
  return { code, text };
}

/**
 * Decides whether a waiting task may start in this worker now. If it may not, the answer is an
 * *obstacle*: a code, and a text for people. An obstacle that has lasted for a second is reported
 * (`unused-slots.ts`).
 *
 * Every task is checked here before its *take*, the commit that makes it run under this worker. The
 * callers are `picker.ts`, for the waiting tasks that the worker has in memory (its *windows*), and
 * `next-taker.ts`, for tasks that become ready in this process. There are three lists of rules: for
 * what this worker never runs, for a whole queue, and for one task. The first obstacle wins.
 *
 * The store checks the conditions of the take again, so a rule with outdated data only costs a
 * refused take.
 *
 * An *idle* task (`when: "idle"`) runs only while the host has *headroom*, that is, spare capacity.
 * It is *preemptible* if it may be stopped and requeued when other tasks need its slot. A
 * {@link Fit} tallies the slots of the tasks that were already chosen for the same take.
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
  /**
   * Only an {@link ObstacleCode} is reported to people. `over`: the task has expired, or its
   * workflow has ended, so the Beat will end it.
   */
  readonly code: ObstacleCode | "over" | "elsewhere" | "kind-unknown" | "places-taken" | "taking";
  /** Completes the sentence "worker X …" while a task of `queue` waits. */
  text(queue: string): string;
}

/** What is needed to decide whether a worker may run a task at all. */
export interface WorkerFacts {
  readonly options: Pick<ResolvedWorkerOptions, "concurrency" | "scale" | "idle" | "queues">;
  readonly tasks: Pick<Registry, "find">;
  /** Knows the tasks whose workflows have ended or are being cancelled. */
  readonly endedTrees: Pick<EndedTrees, "has">;
  /** Knows the tasks whose handlers still run here from before the store lost writes. */
  readonly oldHandlers: Pick<OldHandlers, "has">;
}

/** What is needed to decide whether a worker may start a task now. */
export interface Here extends WorkerFacts {
  readonly slots: Slots;
  readonly settings: QueueSettings;
  /** Knows whether a *suspect* runs here: a task that may have crashed several workers. */
  readonly probation: Probation;
  /** Tells for how long to leave the retry of a task that has failed here to other workers. */
  readonly retries: Pick<RetryHandoff, "waitMs">;
  /** Queues with strict order that have a take under way. They may have only one at a time. */
  readonly strictTakes: ReadonlySet<string>;
  readonly runtime: Runtime;
  /** Whether the host has headroom for idle tasks. */
  hasHeadroom(): boolean;
}

type WorkerRule = (task: ReadyEntry, facts: WorkerFacts) => StartObstacle | undefined;
type QueueRule = (queue: string, here: Here) => StartObstacle | undefined;
type TaskRule = (task: ReadyEntry, here: Here, fit: Fit) => StartObstacle | undefined;

/** The result of {@link freeSlotsIn} for a queue that starts nothing, not even into a batch. */
const QUEUE_BLOCKED = -1;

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

/**
 * The obstacle of tasks that wait for a limit. Such tasks are never offered for a take, so no rule
 * below returns it; `unused-slots.ts` reports it directly.
 */
export const NO_PERMIT: StartObstacle = obstacle(
  "limit",
  (queue) => `cannot start more tasks from queue ${queue} because of their limits`,
);

/** Rules for tasks that this worker does not run at all. Windows leave such tasks out. */
const WORKER_RULES: readonly WorkerRule[] = [
  (entry, { endedTrees }) => (endedTrees.has(entry) ? OVER : undefined),
  ({ record }, { oldHandlers }) => (oldHandlers.has(record.id) ? ELSEWHERE : undefined),
  ({ record, position }, { options }) => {
    if (!position.idle) return undefined;
    // Idle tasks must leave one slot free. A worker with a single slot cannot do that, so it runs
    // only preemptible ones.
    const alone = concurrencyMax(options) === 1 && !isPreemptible(record);
    return !options.idle || alone ? ELSEWHERE : undefined;
  },
  ({ record }, { tasks }) => (tasks.find(record.name) ? undefined : KIND_UNKNOWN),
];

/** Rules for all tasks of a queue, including those that would join a batch and need no slot. */
const QUEUE_RULES: readonly QueueRule[] = [
  (_queue, { probation }) => (probation.suspect ? besideSuspect(probation.suspect) : undefined),
  (queue, { settings }) => (settings.of(queue).record.paused ? PAUSED : undefined),
  (queue, { strictTakes }) => (strictTakes.has(queue) ? TAKING : undefined),
];

/** Rules for one task, given the tasks that were already chosen for the same take. */
const TASK_RULES: readonly TaskRule[] = [
  (task, { runtime }) => (isTooLate(task, runtime.clock.now()) ? OVER : undefined),
  ({ position }, here) => (position.idle && !here.hasHeadroom() ? NO_IDLE_HOST : undefined),
  slotObstacle,
  (task, here) =>
    isStrict(task.position.queue, here) && here.retries.waitMs(task, "head") > 0
      ? ELSEWHERE
      : undefined,
];

/** The first obstacle to starting a task now, in addition to the tasks in `fit`, if any. */
export function obstacleTo(task: ReadyEntry, here: Here, fit: Fit): StartObstacle | undefined {
  const found = foreign(task, here) ?? obstacleIn(task.position.queue, here);
  if (found) return found;
  for (const rule of TASK_RULES) {
    const blocked = rule(task, here, fit);
    if (blocked) return blocked;
  }
  return undefined;
}

/**
 * Why a task is not for this worker at all; `undefined` if it is. Windows skip such tasks, and see
 * them again only when they are read afresh.
 */
export function foreign(task: ReadyEntry, facts: WorkerFacts): StartObstacle | undefined {
  for (const rule of WORKER_RULES) {
    const blocked = rule(task, facts);
    if (blocked) return blocked;
  }
  return undefined;
}

/** The obstacle that keeps all tasks of a queue from starting now; `undefined`: none. */
export function obstacleIn(queue: string, here: Here): StartObstacle | undefined {
  for (const rule of QUEUE_RULES) {
    const blocked = rule(queue, here);
    if (blocked) return blocked;
  }
  return undefined;
}

/**
 * How many more tasks of a queue may start under the queue's own `concurrency`; the worker's total
 * is not considered. With `idle`, the number for idle tasks, which leave one slot free. Negative if
 * an obstacle blocks the whole queue.
 */
export function freeSlotsIn(queue: string, here: Here, idle = false): number {
  if (obstacleIn(queue, here)) return QUEUE_BLOCKED;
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

/** Whether the worker has a slot for an idle task wherever it has one for an ordinary task. */
export function hasSlotForIdle(here: Here): boolean {
  const { slots } = here;
  const hasOnlySpare = (queue: string) =>
    freeSlotsIn(queue, here) > 0 && freeSlotsIn(queue, here, true) === 0;
  return slots.free >= Math.min(2, slots.capacity) && !slots.queues.some(hasOnlySpare);
}

/**
 * Checks that there is a slot for the task. It needs none if it joins a batch that is still
 * gathering tasks.
 *
 * Idle tasks leave one slot free, both of the worker and of a queue's own limit, so that the next
 * ordinary task need not wait. There are two exceptions: a preemptible task may use a worker's only
 * slot, and any idle task may use a queue's limit of one.
 */
function slotObstacle(task: ReadyEntry, here: Here, fit: Fit): StartObstacle | undefined {
  const { queue, idle } = task.position;
  const kind = fit.kindOf(task);
  if (fit.joins(kind)) return undefined;
  const { slots } = here;
  if (freeSlotsIn(queue, here, idle) <= fit.slotsIn(queue)) return QUEUE_LIMIT;
  // Most tasks may be taken shortly before a slot is free. Three kinds may not:
  //
  // - the first task of a batch, because a batch might keep other tasks waiting for long;
  // - a task of a strict queue, because another worker would start the next one meanwhile;
  // - a rate-limited task of a slow type, because it would begin later than was recorded.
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

/**
 * Decides whether a waiting task may start in this worker now. If it may not, the answer is the
 * first obstacle that applies. One that has lasted for a second is reported (`unused-slots.ts`).
 *
 * `picker.ts` and `next-taker.ts` ask before every take. The store checks the conditions of the
 * take again, so an answer from outdated data only costs a refused take.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { counted } from "../../base/text/counted.ts";
import { isSuspect } from "../../broker/moves/suspects.ts";
import { isPreemptible, isTooLate, type ReadyEntry } from "../../broker/moves/take.ts";
import type { SpaceGauge } from "../../broker/space/space-gauge.ts";
import { stageOfTake } from "../../broker/space/stages.ts";
import type { Registry } from "../../task/define/registry.ts";
import { ALL_QUEUES } from "../../task/keys/names.ts";
import { priorityTextIn, priorityTextOf, type ReadyPosition } from "../../task/keys/ready-keys.ts";
import { lossesOf } from "../../task/records/current.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import type { ObstacleCode } from "../../task/records/process-records.ts";
import type { ReadyRecord } from "../../task/records/records.ts";
import { concurrencyMax, type ResolvedWorkerOptions } from "../worker-options.ts";
import type { RetryHandoff } from "./arbiter/retry-handoff.ts";
import type { EndedTrees } from "./ended-trees.ts";
import type { OldHandlers } from "./old-handlers.ts";
import type { Probation } from "./probation.ts";
import type { QueueSettings } from "./queue-settings.ts";
import type { SlotTally } from "./slot-tally.ts";
import type { Slots } from "./slots.ts";

/** Why a task does not start. */
export interface StartObstacle {
  /**
   * Only an {@link ObstacleCode} is reported to people. `over`: the task has expired, or its
   * workflow has ended, so the Beat will end it.
   */
  readonly code:
    | ObstacleCode
    | "over"
    | "elsewhere"
    | "kind-unknown"
    | "type-paused"
    | "places-taken"
    | "taking";
  /** Completes the sentence "worker X …" while a task of `queue` waits. */
  text(queue: string): string;
}

/** What is needed to decide whether a worker may run a task at all. */
export interface CanRunDeps {
  readonly options: Pick<ResolvedWorkerOptions, "concurrency" | "scale" | "idle" | "queues">;
  readonly tasks: Pick<Registry, "find">;
  readonly settings: QueueSettings;
  /** Knows the tasks whose workflows have ended or are being cancelled. */
  readonly endedTrees: Pick<EndedTrees, "shouldSkip">;
  /** Knows the tasks whose handlers still run here from before the store lost writes. */
  readonly oldHandlers: Pick<OldHandlers, "has">;
}

/** What is needed to decide whether a worker may start a task now. */
export interface StartDeps extends CanRunDeps {
  readonly slots: Slots;
  readonly probation: Probation;
  /** Tells for how long to leave the retry of a task that has failed here to other workers. */
  readonly retries: Pick<RetryHandoff, "holdBack">;
  /** Queues with strict order that have a take under way. They may have only one at a time. */
  readonly strictTakes: ReadonlySet<string>;
  readonly runtime: Runtime;
  readonly space: Pick<SpaceGauge, "allows">;
  /** Whether the host has spare capacity, without which idle tasks do not run. */
  hasHeadroom(): boolean;
}

/** The result of {@link freeSlotsIn} for a queue that starts nothing, not even into a batch. */
const QUEUE_BLOCKED = -1;

const OBSOLETE = obstacle("over", () => "leaves it to the Beat");
const LEFT_TO_OTHERS = obstacle("elsewhere", () => "leaves it to other workers");
const TYPE_UNKNOWN = obstacle("kind-unknown", () => "does not know its task type");
const TYPE_PAUSED = obstacle("type-paused", () => "starts no tasks of a paused type");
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

const AWAITS_PAUSE = obstacle("taking", () => "has yet to learn which task type was paused");
const TAKING = obstacle("taking", (queue) => `is taking the first task in queue ${queue}`);

/** The obstacle in a store that is nearly full; see `broker/space/stages.ts`. */
export const NO_SPACE: StartObstacle = obstacle("no-space", () => "waits for space in the store");

/**
 * The obstacle of tasks that wait for a limit. Such tasks are never offered for a take, so no
 * function below returns it; `unused-slots.ts` reports it directly.
 */
export const NO_PERMIT: StartObstacle = obstacle(
  "limit",
  (queue) => `cannot start more tasks from queue ${queue} because of their limits`,
);

/** The first obstacle to starting a task now, in addition to the tasks in `tally`, if any. */
export function obstacleTo(
  task: ReadyEntry,
  here: StartDeps,
  tally: SlotTally,
): StartObstacle | undefined {
  const { queue, idle } = task.position;
  const general = workerObstacle(task, here) ?? queueObstacle(queue, here);
  if (general) return general;
  if (isTooLate(task, here.runtime.clock.now())) return OBSOLETE;
  if (here.settings.isPaused(task.record.name)) return TYPE_PAUSED;
  const { suspectOfOther } = here.probation;
  if (suspectOfOther && isSuspect(task.record))
    return besideSuspect(suspectOfOther, "suspected task");
  if (waitsForSpace(task, here)) return NO_SPACE;
  if (idle && !here.hasHeadroom()) return NO_IDLE_HOST;
  return slotObstacle(task, here, tally) ?? strictRetryObstacle(task, here);
}

/**
 * Why a task is not for this worker at all; `undefined` if it is. Such tasks are not kept in
 * memory, so the worker sees them again only when it reads their queue afresh.
 */
export function workerObstacle(task: ReadyEntry, worker: CanRunDeps): StartObstacle | undefined {
  const { record, position } = task;
  if (worker.endedTrees.shouldSkip(task)) return OBSOLETE;
  if (worker.oldHandlers.has(record.id)) return LEFT_TO_OTHERS;
  if (position.idle) {
    // Idle tasks must leave one slot free. A worker with a single slot cannot do that, so it runs
    // only preemptible ones, which it can stop and requeue when another task needs the slot.
    const wouldBlockOnlySlot = concurrencyMax(worker.options) === 1 && !isPreemptible(record);
    if (!worker.options.idle || wouldBlockOnlySlot) return LEFT_TO_OTHERS;
  }
  if (!worker.tasks.find(record.name)) return TYPE_UNKNOWN;
  const isSkipped = worker.settings.isPaused(record.name) && !mayHoldUpOthers(task, worker);
  return isSkipped ? TYPE_PAUSED : undefined;
}

/**
 * Whether the tasks behind this one may have to wait for it while its type is paused. It then stays
 * in memory, where `picker.ts` or `limits/subqueue-selector.ts` stops at it.
 */
function mayHoldUpOthers({ record, position }: ReadyEntry, worker: CanRunDeps): boolean {
  if (isStrict(position.queue, worker)) return true;
  return limitsToPass(record, record).some(({ kind }) => kind === "unfinished");
}

/** What keeps all tasks of a queue from starting now, even those that would join a batch. */
export function queueObstacle(queue: string, here: StartDeps): StartObstacle | undefined {
  const { suspect } = here.probation;
  if (suspect) return besideSuspect(suspect, "task");
  if (here.settings.of(queue).record.paused) return PAUSED;
  if (here.settings.awaitsPause(queue)) return AWAITS_PAUSE;
  if (!here.space.allows("write")) return NO_SPACE;
  return here.strictTakes.has(queue) ? TAKING : undefined;
}

/** Whether the store has no space for a task's stage of work. */
export function waitsForSpace(
  { record }: ReadyEntry,
  { space }: Pick<StartDeps, "space">,
): boolean {
  return !space.allows(stageOfTake(record, record));
}

/**
 * The retry of a task that has failed here is left to other workers for a moment. A window normally
 * hides it meanwhile. That of a strict queue does not, because the next task would pass it.
 */
function strictRetryObstacle(task: ReadyEntry, here: StartDeps): StartObstacle | undefined {
  if (!isStrict(task.position.queue, here)) return undefined;
  return here.retries.holdBack(task, "head") > 0 ? LEFT_TO_OTHERS : undefined;
}

/**
 * How many more tasks of a queue may start under the queue's own `concurrency`; the worker's total
 * is not considered. With `idle`, the number for idle tasks, which leave one slot free. Negative if
 * an obstacle blocks the whole queue.
 */
export function freeSlotsIn(queue: string, here: StartDeps, idle = false): number {
  if (queueObstacle(queue, here)) return QUEUE_BLOCKED;
  const { concurrency = Number.POSITIVE_INFINITY } = here.settings.of(queue).record;
  const spare = idle && concurrency !== 1 ? 1 : 0;
  return Math.max(0, concurrency - here.slots.used(queue) - spare);
}

/** Whether tasks of the queue start in order, whatever the number of workers. */
export function isStrict(queue: string, { settings }: Pick<StartDeps, "settings">): boolean {
  return settings.of(queue).record.order === "strict";
}

/**
 * Whether a workflow's next `step` may go before the task at `order` in `queue`. It passes only
 * tasks of its own queue that have no higher priority.
 */
export function mayPass(step: ReadyPosition | undefined, queue: string, order: string): boolean {
  return step?.queue === queue && priorityTextIn(order) >= priorityTextOf(step);
}

/** The queues of which no further task may start for lack of a slot; `*` stands for all. */
export function fullQueues({ slots, probation, settings }: StartDeps): readonly string[] {
  if (slots.free === 0 || probation.suspect) return [ALL_QUEUES];
  const isFull = (queue: string) =>
    slots.used(queue) >= (settings.of(queue).record.concurrency ?? Number.POSITIVE_INFINITY);
  return slots.queues.filter(isFull).sort();
}

/** Whether the worker has a slot for an idle task wherever it has one for an ordinary task. */
export function hasSlotForIdle(here: StartDeps): boolean {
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
function slotObstacle(
  task: ReadyEntry,
  here: StartDeps,
  tally: SlotTally,
): StartObstacle | undefined {
  const { queue, idle } = task.position;
  const batchKind = tally.kindOf(task);
  if (tally.hasSpaceFor(batchKind)) return undefined;
  const { slots } = here;
  if (freeSlotsIn(queue, here, idle) <= tally.slotsIn(queue)) return QUEUE_LIMIT;
  // Most tasks may be taken shortly before a slot is free. These may not:
  //
  // - the first task of a batch, because a batch might keep other tasks waiting for long;
  // - a task of a strict queue, because another worker would start the next one meanwhile;
  // - a rate-limited task of a slow type, because it would begin later than was recorded.
  const needsFreeSlot =
    batchKind !== undefined || isStrict(queue, here) || !slots.quickTypes.mayTakeAhead(task.record);
  const slotsMax = needsFreeSlot ? Math.min(tally.slotsMax, slots.free) : tally.slotsMax;
  if (tally.slots >= slotsMax) return SLOTS_TAKEN;
  const spare = slots.capacity === 1 && isPreemptible(task.record) ? 0 : 1;
  return idle && slots.free - tally.slots <= spare ? SPARE_SLOT : undefined;
}

function besideSuspect(suspect: ReadyRecord, held: "task" | "suspected task"): StartObstacle {
  const what = `task ${suspect.id}, which was lost with ${counted(lossesOf(suspect), "worker")}`;
  return obstacle("beside-suspect", () => `starts no other ${held} alongside ${what}`);
}

function obstacle(code: StartObstacle["code"], text: StartObstacle["text"]): StartObstacle {
  return { code, text };
}

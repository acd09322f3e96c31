/**
 * Explains for `why` a pending task: one that is ready, but that no worker has taken. `obstaclesTo`
 * collects all that applies: a paused queue or type, a full store, no suitable worker, the task's
 * limits, no idle host, no free slot, strict order, or workers that hold the task back. If nothing
 * applies, the task is only waiting for its turn, and the answer counts the tasks ahead of it.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { byWhom } from "../../base/text/by-whom.ts";
import { counted } from "../../base/text/counted.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import { inRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { successorLimitOf } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { allSubqueuesRange, rangeOfOwnSubqueue } from "../../task/keys/limit-keys.ts";
import { readyOrder, shardsOf } from "../../task/keys/ready-keys.ts";
import { locationText } from "../../task/keys/worker-name.ts";
import { REVIEW_AUTHOR } from "../../task/processes/loss-record.ts";
import { awakeIn, type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { workersFor } from "../../task/read/missing-worker.ts";
import { listRunning, type RunningTask } from "../../task/read/running-view.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { limitsToPass, waitingKey } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { positionOf } from "../../task/records/position.ts";
import type { QueueRecord } from "../../task/records/queue-record.ts";
import { mayStartAt } from "../limits/permits-of.ts";
import { sampleSubqueues } from "../limits/subqueue-limits.ts";
import { type PausedTasks, pausedTasksIn } from "../queues/paused-tasks.ts";
import { readQueueSettings } from "../queues/queue-settings.ts";
import { CHANGES, type CheckedRemedy, type ReadOnlyCommand, template } from "./changes.ts";
import { holdersOf } from "./limit-holders.ts";
import { OPERATING_STEPS } from "./operating-steps.ts";
import { because, stalled, type WhyReason, withoutStep, withStep, withStepOf } from "./reason.ts";
import { STALL_MS } from "./rules.ts";
import { withStateOfHolders } from "./stalled-holders.ts";
import { TASK_STEPS } from "./task-steps.ts";
import { whyLimited } from "./why-limited.ts";
import { whyNoSpace } from "./why-no-space.ts";
import { whyTypePaused } from "./why-type-paused.ts";
import { whyZombie, zombieWithPermit } from "./why-zombie.ts";

/**
 * The most subqueues in which tasks ahead are counted. A subqueue has those tasks of a queue that
 * share the same limits and limit keys. Other tasks are in its shards (partitions).
 */
const SUBQUEUES_MAX = 128;

/** The snapshot from which all tasks of one queue are explained. */
export interface QueueSnapshot {
  readonly settings: QueueRecord;
  readonly pausedTasks: PausedTasks | undefined;
  readonly workers: readonly LiveWorker[];
  readonly running: readonly RunningTask[];
  /** Whether to check that the workers of the tasks in the way still renew their leases. */
  readonly readsLeases?: boolean | undefined;
}

/** The reason of a task that nothing keeps from starting. */
export const NEXT: WhyReason = because("next", "It is waiting for a worker");

const NONE_AHEAD: Ahead = { count: 0, complete: true, inSubqueue: 0, first: undefined };

/** Why a waiting task is not taken: all obstacles, the most serious first. */
export async function whyWaiting(
  store: Store,
  now: number,
  task: StoredTask,
): Promise<readonly WhyReason[]> {
  const { spec, state } = task;
  const { queue } = positionOf(spec, state);
  const { record: settings } = await readQueueSettings(store, queue);
  const pausedTasks = await pausedTasksIn(store)(queue);
  const before = await countAhead(store, now, waitingKey(spec, state), queue);
  const ahead = { ...before, mayBePaused: pausedTasks && settings.order !== "strict" };
  const { tasks: running } = await listRunning(store);
  const snapshot = {
    settings,
    pausedTasks,
    workers: await readWorkers(store),
    running,
    readsLeases: true,
  };
  const reasons = await obstaclesTo(store, now, task, snapshot, ahead);
  if (reasons.length > 0) return reasons;
  // It may be behind a task that has not begun.
  const noSpace = ahead.count > 0 ? await whyNoSpace(store, task, "begin") : [];
  if (noSpace.length > 0) return noSpace;
  return [{ ...NEXT, text: `${NEXT.text}${aheadText(ahead)}` }];
}

function aheadText({ count, complete, mayBePaused }: Ahead): string {
  if (count === 0) return "";
  const skipped = mayBePaused ? ", but passes those of paused types" : "";
  return `; it is behind ${complete ? "" : "at least "}${counted(count, "task")}${skipped}`;
}

/**
 * Everything that keeps workers from taking a pending task, the most serious first. Without
 * `ahead`, the task is assumed to be the first of its queue.
 */
export async function obstaclesTo(
  store: Store,
  now: number,
  task: StoredTask,
  snapshot: QueueSnapshot,
  ahead: Ahead = NONE_AHEAD,
): Promise<readonly WhyReason[]> {
  const { spec, state } = task;
  const { settings, pausedTasks, workers, running, readsLeases } = snapshot;
  const position = positionOf(spec, state);
  const { queue, idle: needsIdleHost = false } = position;
  const allLimits = limitsToPass(spec, state);
  // The internal limit that runs tasks with one `unique` key in sequence gets its own explanation.
  const uniqueLimit = successorLimitOf({ name: spec.name, limits: allLimits });
  const ofUniqueKey = uniqueLimit ? await whyUniqueKeyInUse(store, now, spec, uniqueLimit) : [];
  const limits = allLimits.filter((limit) => limit !== uniqueLimit);
  const limited = { id: spec.id, limits, tasksAhead: ahead.inSubqueue, running, readsLeases };
  const ofLimits = await whyLimited(store, now, limited);
  const { able, missing: noWorker } = workersFor(workers, { spec, state });
  // A worker's `room` says whether its host has spare capacity.
  const eligible = able.filter(({ room }) => !needsIdleHost || room?.idle);
  const hold = pausedTasks?.holdOf({ ...position, name: spec.name, limits: allLimits });
  const pauses = [
    settings.paused && pausedReason(queue, settings.paused, now),
    hold && whyTypePaused(hold, now),
  ];
  // Workflows that wait for space keep their slots and permits, so more of those would not help.
  const [noSpace] = await whyNoSpace(store, task);
  if (noSpace) return [...pauses, noSpace, noWorker].filter((reason) => typeof reason === "object");
  return [
    ...pauses,
    noWorker,
    ...ofUniqueKey,
    ...ofLimits,
    able.length > 0 && eligible.length === 0 && noIdleHostReason(able, now),
    eligible.length > 0 &&
      (await busyReason(store, task, { ...snapshot, workers: eligible }, ahead, now)),
    settings.order === "strict" && ahead.first !== undefined && strictReason(queue, ahead.first),
    heldBackReason(eligible, running, needsIdleHost),
  ].filter((reason) => typeof reason === "object");
}

function pausedReason(queue: string, paused: NonNullable<QueueRecord["paused"]>, now: number) {
  const since = `Queue ${queue} was paused ${ageText(now - paused.at)} ago`;
  return because("paused", `${since}${byWhom(paused)}`, resumeRemedy(queue, paused.by));
}

/** The command that resumes a queue. If a restore has paused it, the review must come first. */
export function resumeRemedy(
  queue: string,
  pausedBy: string | undefined,
): ReadOnlyCommand | CheckedRemedy {
  return pausedBy === REVIEW_AUTHOR ? "etask store review" : CHANGES.resumeQueue(queue);
}

function noIdleHostReason(workers: readonly LiveWorker[], now: number): WhyReason {
  const why = [...new Set(workers.flatMap(({ room }) => room?.why ?? []))].join(", ");
  const text = `It is waiting for an idle host, and no worker has spare capacity${why && `: ${why}`}`;
  const reason = because("no-idle-host", text, "etask workers list");
  const isNever = workers.every(({ room, startedAt }) => !room && now - startedAt >= STALL_MS);
  return isNever ? stalled(reason, "No worker of its queue is set to take idle tasks") : reason;
}

/** The reason if no worker has a free slot for a task of the queue. */
async function busyReason(
  store: Store,
  { spec, state }: StoredTask,
  { workers, running, settings, readsLeases }: QueueSnapshot,
  ahead: Ahead,
  now: number,
): Promise<WhyReason | undefined> {
  const { queue } = positionOf(spec, state);
  const { concurrency: limit = Number.POSITIVE_INFINITY } = settings;
  const onWorkers = running.filter((task) => workers.some(({ id }) => id === task.worker));
  const ofQueue = onWorkers.filter((task) => task.queue === queue);
  const runs = (id: string) => ofQueue.filter(({ worker }) => worker === id).length;
  const free = withFreeSlot(workers, running);
  if (free.some(({ id }) => runs(id) < limit)) return undefined;
  const list = `etask tasks list --queue ${queue} --state running` as const;
  if (free.length > 0) {
    const text = `Queue ${queue} is at its concurrency limit of ${limit} per worker${aheadText(ahead)}`;
    return withStateOfHolders(store, because("queue-limit", text, list), ofQueue, now, readsLeases);
  }
  const slots = workers.reduce((sum, { concurrency }) => sum + concurrency, 0);
  const whose = counted(workers.length, "worker");
  const hanging = hangingText(workers);
  const text = `All slots are busy: ${counted(slots, "slot")} on ${whose}${hanging}${aheadText(ahead)}`;
  const remedy = template(`etask worker --app FILE --queue ${queue}`, "etask workers list");
  const busy = spec.ownWorker
    ? withStep(because("places-taken", text, list), OPERATING_STEPS.addOwnWorker())
    : because("places-taken", text, remedy);
  const reason = hanging ? withStep(busy, TASK_STEPS.restartHungWorker()) : busy;
  return withStateOfHolders(store, reason, onWorkers, now, readsLeases);
}

/** A workflow that waits in memory uses no slot. A handler that outlives its attempt uses one. */
function withFreeSlot(workers: readonly LiveWorker[], running: readonly RunningTask[]) {
  return workers.filter((each) => {
    const { id, concurrency, hanging = 0 } = each;
    const working = running.filter(({ worker }) => worker === id).length - awakeIn(each);
    return Math.max(0, working) + hanging < concurrency;
  });
}

/**
 * The reason if every worker with a free slot reports that it may not start the task. A worker
 * takes nothing beside a task that is suspected of crashing workers (`beside-suspect`), and may
 * keep a slot free of idle tasks (`spare-place`). It waits early in a store that grows fast.
 */
function heldBackReason(
  workers: readonly LiveWorker[],
  running: readonly RunningTask[],
  isIdle: boolean,
): WhyReason | undefined {
  const isHeld = ({ obstacle }: LiveWorker) =>
    obstacle?.code === "beside-suspect" ||
    obstacle?.code === "no-space" ||
    (isIdle && obstacle?.code === "spare-place");
  const free = withFreeSlot(workers, running);
  if (free.length === 0 || !free.every(isHeld)) return undefined;
  const each = free.map(({ id, obstacle }) => `worker ${id} ${obstacle?.text}`);
  const text = `It is waiting for a worker that is allowed to start it: ${firstFew(each, 3)}`;
  return because("held-back", text, "etask workers list");
}

/** Names the workers with hanging handlers, whose slots only a restart can free. */
function hangingText(workers: readonly LiveWorker[]): string {
  const stuck = workers.filter(({ hanging = 0 }) => hanging > 0);
  if (stuck.length === 0) return "";
  const count = stuck.reduce((sum, { hanging = 0 }) => sum + hanging, 0);
  const where = stuck.map((worker) => `on ${locationText(worker)}`);
  const whose = `${count} held by handlers still running after their attempts ended`;
  return `, ${whose}, in the worker ${firstFew(where, 3)}`;
}

function strictReason(queue: string, first: string): WhyReason {
  const text = `Queue ${queue} has strict order, and ${first} is first`;
  return because("strict-order", text, `etask tasks why ${first}`);
}

interface Ahead {
  readonly count: number;
  /** False if there are more, in subqueues that were not read. */
  readonly complete: boolean;
  /** Some of them may be of a paused type, and so not in its way. */
  readonly mayBePaused?: boolean | undefined;
  /** Number of tasks before it in its own subqueue. */
  readonly inSubqueue: number;
  /** The id of the first of these tasks. */
  readonly first: string | undefined;
}

/**
 * Counts the tasks of the queue that are taken before the one with this key. Other subqueues count
 * only if their limits let a task start.
 */
async function countAhead(store: Store, now: number, key: string, queue: string): Promise<Ahead> {
  const order = readyOrder(key);
  const ownPrefix = inRange(allSubqueuesRange(queue), key)
    ? rangeOfOwnSubqueue(key).start
    : undefined;
  const { subqueues, complete } = await sampleSubqueues(store, queue);
  const rivals = subqueues.flatMap(({ range: { start: prefix }, heads: [head], limits }) => {
    const hasTaskAhead = head && prefix !== ownPrefix && readyOrder(head.key) < order;
    return hasTaskAhead && limits ? [{ prefix, limits }] : [];
  });
  const mayStart = await mayStartAt(store, now)(rivals.map(({ limits }) => limits));
  const startable = rivals.filter((_, index) => mayStart[index]);
  // Keys sort in the order of taking, so each shard or subqueue needs only one range count.
  const countIn = (start: string) =>
    store.range({ start, end: `${start}${order}` }, { limit: 1, count: true, keysOnly: true });
  const ownPage = ownPrefix === undefined ? undefined : await countIn(ownPrefix);
  const ranges = [...shardsOf(queue), ...startable.slice(0, SUBQUEUES_MAX)];
  const pages = await mapConcurrent(ranges, ({ prefix }) => countIn(prefix));
  if (ownPage) pages.push(ownPage);
  const [first] = pages
    .flatMap(({ entries }) => entries)
    .sort((a, b) => (readyOrder(a.key) < readyOrder(b.key) ? -1 : 1));
  const entry = first && (await store.get(first.key));
  return {
    count: pages.reduce((sum, { count = 0 }) => sum + count, 0),
    complete: complete && startable.length <= SUBQUEUES_MAX,
    inSubqueue: ownPage?.count ?? 0,
    first: entry && readOr(entry, decodeReady)?.id,
  };
}

/**
 * Explains a task that waits for an earlier one with its `unique` key, because of `again` or
 * `replace`. That wait is implemented as a limit of 1. Raising it is no remedy, because two tasks
 * with one unique key would then run at once.
 */
async function whyUniqueKeyInUse(
  store: Store,
  now: number,
  { id, replace }: StoredTask["spec"],
  limit: LimitRecord,
): Promise<readonly WhyReason[]> {
  const reasons = await whyLimited(store, now, { id, limits: [limit], tasksAhead: 0, running: [] });
  if (reasons.every(({ code }) => code !== "limit")) return reasons;
  const zombie = replace && (await zombieWithPermit(store, limit));
  if (zombie) return [await whyZombie(store, zombie)];
  const holder = (await holdersOf(store, limit))[0]?.id;
  const text =
    `It runs once more after ${holder ?? "the current run"} has ended: only one task with key ` +
    `${keyText(limit.key ?? "")} runs at a time`;
  const remedy = holder === undefined ? undefined : (`etask tasks why ${holder}` as const);
  const reason = because("limit", text, remedy);
  const stall = reasons.find((each) => each.stalled);
  if (!stall) return [reason];
  // Only a deadlock still offers a higher limit (`more`). The remedy of any other stall is reused.
  const isDeadlock = stall.limit?.more !== undefined;
  if (isDeadlock) return [stalled(reason, "That task waits for this one in turn")];
  return [withStepOf(stalled(because("limit", text, stall), withoutStep(stall).text), stall)];
}

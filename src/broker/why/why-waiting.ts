/**
 * Explains for `why` a pending task: one that is ready, but that no worker has taken. `obstaclesTo`
 * collects all that applies: a paused queue, no suitable worker, the task's limits, no idle host,
 * no free slot, strict order, or workers that hold the task back. If nothing applies, the task is
 * only waiting for its turn, and the answer counts the tasks ahead of it.
 *
 * A queue stores its tasks without limits in shards, and the others in subqueues, one for each
 * combination of limits and limit keys. A worker's `room` is its host's headroom for tasks with
 * `when: "idle"`. A handler is "hanging" if it runs on after its attempt has ended.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { byWhom } from "../../base/text/by-whom.ts";
import { counted } from "../../base/text/counted.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import { inRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { limitOnceMore } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { subqueueRange, subqueuesRange } from "../../task/keys/limit-keys.ts";
import { readyOrder, shardsOf } from "../../task/keys/ready-keys.ts";
import { locationText } from "../../task/keys/worker-name.ts";
import { REVIEW_AUTHOR } from "../../task/processes/loss-record.ts";
import { awakeIn, type LiveWorker, readWorkers } from "../../task/read/live-workers.ts";
import { workersFor } from "../../task/read/missing-worker.ts";
import { listRunning, type RunningTask } from "../../task/read/running-view.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { openLimits, waitingKey } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { positionOf } from "../../task/records/position.ts";
import type { QueueRecord } from "../../task/records/queue-record.ts";
import { mayStartAt } from "../limits/permits-of.ts";
import { sampleSubqueues } from "../limits/subqueue-limits.ts";
import { readQueueSettings } from "../queues/queue-settings.ts";
import { CHANGES, type CheckedRemedy, type Look, template } from "./changes.ts";
import { holdersOf } from "./limit-holders.ts";
import { because, stalled, type WhyReason } from "./reason.ts";
import { RESTART_HITS, STALL_MS } from "./rules.ts";
import { behind } from "./too-long.ts";
import { whyLimited } from "./why-limited.ts";
import { whyZombie, zombieWithPermit } from "./why-zombie.ts";

/** Most subqueues in which the tasks before a task are counted. */
const SUBQUEUES_MAX = 128;

/** The snapshot from which all tasks of one queue are explained. */
export interface QueueFacts {
  readonly settings: QueueRecord;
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
  const ahead = await tasksBefore(store, now, waitingKey(spec, state), queue);
  const { tasks: running } = await listRunning(store);
  const facts = { settings, workers: await readWorkers(store), running, readsLeases: true };
  const reasons = await obstaclesTo(store, now, task, facts, ahead);
  if (reasons.length > 0) return reasons;
  return [{ ...NEXT, text: `${NEXT.text}${aheadText(ahead)}` }];
}

function aheadText({ count, complete }: Ahead): string {
  if (count === 0) return "";
  return `; it is behind ${complete ? "" : "at least "}${counted(count, "task")}`;
}

/**
 * Everything that keeps workers from taking a pending task, the most serious first. Without
 * `before`, the task is assumed to be the first of its queue.
 */
export async function obstaclesTo(
  store: Store,
  now: number,
  { spec, state }: StoredTask,
  facts: QueueFacts,
  before: Ahead = NONE_AHEAD,
): Promise<readonly WhyReason[]> {
  const { settings, workers, running, readsLeases } = facts;
  const at = positionOf(spec, state);
  const { queue } = at;
  const limits = openLimits(spec, state);
  // The internal limit that runs tasks with one `unique` key in sequence gets its own explanation.
  const onceMore = limitOnceMore({ name: spec.name, limits });
  const others = limits.filter((limit) => limit !== onceMore);
  const waits = { id: spec.id, limits: others, before: before.inSubqueue, running, readsLeases };
  const limited = [
    ...(onceMore ? await whyOnceMore(store, now, spec, onceMore) : []),
    ...(await whyLimited(store, now, waits)),
  ];
  const { able, missing } = workersFor(workers, { spec, state });
  const ready = able.filter(({ room }) => !at.idle || room?.idle);
  return [
    settings.paused && pausedReason(queue, settings.paused, now),
    missing,
    ...limited,
    able.length > 0 && ready.length === 0 && noIdleHostReason(able, now),
    ready.length > 0 && (await busyReason(store, queue, { ...facts, workers: ready }, before, now)),
    settings.order === "strict" && before.first !== undefined && strictReason(queue, before.first),
    heldBackReason(ready, running, at.idle === true),
  ].filter((reason) => typeof reason === "object");
}

function pausedReason(queue: string, paused: NonNullable<QueueRecord["paused"]>, now: number) {
  const since = `Queue ${queue} was paused ${ageText(now - paused.at)} ago`;
  return because("paused", `${since}${byWhom(paused)}`, resumeRemedy(queue, paused.by));
}

/** The command that resumes a queue. If a restore has paused it, the review must come first. */
export function resumeRemedy(queue: string, pausedBy: string | undefined): Look | CheckedRemedy {
  return pausedBy === REVIEW_AUTHOR ? "etask store review" : CHANGES.resumeQueue(queue);
}

function noIdleHostReason(workers: readonly LiveWorker[], now: number): WhyReason {
  const why = [...new Set(workers.flatMap(({ room }) => room?.why ?? []))].join(", ");
  const text = `It is waiting for an idle host, and no worker has spare capacity${why && `: ${why}`}`;
  const reason = because("no-idle-host", text, "etask workers list");
  const isNever = workers.every(({ room, startedAt }) => !room && now - startedAt >= STALL_MS);
  return isNever ? stalled(reason, "No worker of its queue is set to take idle tasks") : reason;
}

/**
 * The reason if no worker has a free slot for a task of the queue. `behind` then checks whether the
 * tasks in those slots seem to hang.
 */
async function busyReason(
  store: Store,
  queue: string,
  { workers, running, settings, readsLeases }: QueueFacts,
  ahead: Ahead,
  now: number,
): Promise<WhyReason | undefined> {
  const { concurrency: limit = Number.POSITIVE_INFINITY } = settings;
  const before = aheadText(ahead);
  const theirs = running.filter((task) => workers.some(({ id }) => id === task.worker));
  const ofQueue = theirs.filter((task) => task.queue === queue);
  const runs = (id: string) => ofQueue.filter(({ worker }) => worker === id).length;
  const free = withFreeSlot(workers, running);
  if (free.some(({ id }) => runs(id) < limit)) return undefined;
  if (free.length > 0) {
    const text = `Queue ${queue} is at its concurrency limit of ${limit} per worker${before}`;
    const remedy: Look = `etask tasks list --queue ${queue} --state running`;
    return behind(store, because("queue-limit", text, remedy), ofQueue, now, readsLeases);
  }
  const slots = workers.reduce((sum, { concurrency }) => sum + concurrency, 0);
  const whose = counted(workers.length, "worker");
  const text = `All slots are busy: ${counted(slots, "slot")} on ${whose}${hangingText(workers)}${before}`;
  const remedy = template(`etask worker --app FILE --queue ${queue}`, "etask workers list");
  const reason = because("places-taken", text, remedy);
  return behind(store, reason, theirs, now, readsLeases);
}

/**
 * The workers with a free slot. A workflow that waits in memory uses none; a hanging handler does.
 */
function withFreeSlot(
  workers: readonly LiveWorker[],
  running: readonly RunningTask[],
): readonly LiveWorker[] {
  return workers.filter((each) => {
    const { id, concurrency, hanging = 0 } = each;
    const working = running.filter(({ worker }) => worker === id).length - awakeIn(each);
    return Math.max(0, working) + hanging < concurrency;
  });
}

/**
 * The reason if every worker with a free slot reports that it may not start the task. A worker
 * takes nothing beside a task that is suspected of crashing workers (`beside-suspect`), and may
 * keep a slot free of idle tasks (`spare-place`).
 */
function heldBackReason(
  workers: readonly LiveWorker[],
  running: readonly RunningTask[],
  isIdle: boolean,
): WhyReason | undefined {
  const isHeld = ({ obstacle }: LiveWorker) =>
    obstacle?.code === "beside-suspect" || (isIdle && obstacle?.code === "spare-place");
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
  return `, ${whose}: restart the worker ${firstFew(where, 3)} (${RESTART_HITS})`;
}

function strictReason(queue: string, first: string): WhyReason {
  const text = `Queue ${queue} has strict order, and ${first} is first`;
  return because("strict-order", text, `etask tasks why ${first}`);
}

/** The tasks that are taken before a given one. */
interface Ahead {
  readonly count: number;
  /** False if there are more, in subqueues that were not read. */
  readonly complete: boolean;
  /** Number of tasks before it in its own subqueue. */
  readonly inSubqueue: number;
  /** The id of the first of these tasks. */
  readonly first: string | undefined;
}

/**
 * Counts the tasks of the queue that are taken before the one with this key. Other subqueues count
 * only if their limits let a task start.
 */
async function tasksBefore(store: Store, now: number, key: string, queue: string): Promise<Ahead> {
  const order = readyOrder(key);
  const own = inRange(subqueuesRange(queue), key) ? subqueueRange(key).start : undefined;
  const { subqueues, complete } = await sampleSubqueues(store, queue);
  const before = subqueues.flatMap(({ range: { start }, heads: [head], limits }) => {
    const isBefore = head && start !== own && readyOrder(head.key) < order;
    return isBefore && limits ? [{ start, limits }] : [];
  });
  const free = await mayStartAt(store, now)(before.map(({ limits }) => limits));
  const open = before.filter((_, index) => free[index]).map(({ start }) => start);
  const looked = open.slice(0, SUBQUEUES_MAX);
  const starts = [...shardsOf(queue).map(({ prefix }) => prefix), ...looked];
  // Keys sort in the order of taking, so each shard or subqueue needs only one range count.
  const countBefore = (start: string) =>
    store.range({ start, end: `${start}${order}` }, { limit: 1, count: true, keysOnly: true });
  const inSubqueue = own === undefined ? undefined : await countBefore(own);
  const pages = [
    ...(await mapConcurrent(starts, countBefore)),
    ...(inSubqueue ? [inSubqueue] : []),
  ];
  const [first] = pages
    .flatMap(({ entries }) => entries)
    .sort((a, b) => (readyOrder(a.key) < readyOrder(b.key) ? -1 : 1));
  const entry = first && (await store.get(first.key));
  return {
    count: pages.reduce((sum, { count = 0 }) => sum + count, 0),
    complete: complete && looked.length === open.length,
    inSubqueue: inSubqueue?.count ?? 0,
    first: entry && readOr(entry, decodeReady)?.id,
  };
}

/**
 * Explains a task that waits for an earlier one with its `unique` key, because of `again` or
 * `replace`. That wait is implemented as a limit of 1. Raising it is no remedy, because two tasks
 * with one unique key would then run at once.
 */
async function whyOnceMore(
  store: Store,
  now: number,
  { id, replace }: StoredTask["spec"],
  limit: LimitRecord,
): Promise<readonly WhyReason[]> {
  const reasons = await whyLimited(store, now, { id, limits: [limit], before: 0, running: [] });
  if (reasons.every(({ code }) => code !== "limit")) return reasons;
  const zombie = replace && (await zombieWithPermit(store, limit));
  if (zombie) return [await whyZombie(store, zombie)];
  const first = (await holdersOf(store, limit))[0]?.id;
  const whose = first === undefined ? "the current run" : first;
  const text =
    `It runs once more after ${whose} has ended: only one task with key ` +
    `${keyText(limit.key ?? "")} runs at a time`;
  const stall = reasons.find((each) => each.stalled);
  const look: Look | undefined = first === undefined ? undefined : `etask tasks why ${first}`;
  if (!stall) return [because("limit", text, look)];
  // A stalled reason that offers a higher limit (`more`) is a deadlock. Drop that offer.
  const [remedy, evidence] = stall.limit?.more
    ? [look, "That task waits for this one in turn"]
    : [stall, stall.text];
  return [stalled(because("limit", text, remedy), evidence)];
}

/**
 * Explains why the waiting tasks of whole queues do not start, for the dashboard and the diagnosis.
 *
 * For each queue, it reads a sample of the waiting tasks (`sampleQueue`), and groups them by the
 * limit that holds them back, or else by task name (`groupsIn`). The oldest task of each group is
 * explained by the same code as in `why` (`createJudge`), so a queue and its tasks never give
 * different reasons. Finally, groups that wait for the same thing are merged (`mergeHeld`).
 *
 * A queue stores its tasks without limits in shards, and the others in subqueues, one for each
 * combination of limits and limit keys. A reason is "stalled" if what the tasks wait for makes no
 * progress. A group's `SUSPECTS` are further tasks that the diagnosis should check for a stall.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { interleave, spreadOver } from "../../base/collections/fair-share.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { canRun } from "../../base/values/canvas-names.ts";
import { PageReader } from "../../store/page-reader.ts";
import { countIn, prefixRange } from "../../store/range.ts";
import { sampleIteration, sampleSize } from "../../store/sampling.ts";
import type { Store } from "../../store/store.ts";
import { onceMoreName } from "../../task/define/limit-options.ts";
import { isRareShard, rareRange, readyRange, shardsOf } from "../../task/keys/ready-keys.ts";
import { workersFor, workersOf } from "../../task/read/missing-worker.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { hasHolders } from "../../task/records/limit-record.ts";
import { positionOf } from "../../task/records/position.ts";
import { furtherSubqueues, readBehindHolders } from "../limits/further-subqueues.ts";
import { readPermitCache } from "../limits/permits-of.ts";
import { type LimitedSubqueue, sampleSubqueues } from "../limits/subqueue-limits.ts";
import type { SubqueueSeen } from "../limits/subqueue-sample.ts";
import { readQueueSettings } from "../queues/queue-settings.ts";
import type { QueueLoad } from "../queues/queue-view.ts";
import {
  earliest,
  keysFirst,
  readWaiting,
  type WaitingEntry,
  waitingIn,
} from "../queues/waiting-entry.ts";
import { viewWork, type WorkView } from "../queues/work-view.ts";
import { type HeldTasks, SUSPECTS, type WhyReason } from "./reason.ts";
import { GRACE_MS, RULES, ruleOf } from "./rules.ts";
import { NEXT, obstaclesTo, type QueueFacts } from "./why-waiting.ts";

/**
 * A task counts as held back once it has been ready this long, or at once if no worker knows it.
 */
const HELD_AFTER_MS = 10_000;
/** A queue of up to this many tasks is read entirely; of a longer one, the first of each shard. */
const READ_ALL_MAX = 100;
const PER_SHARD_MAX = 25;
/** Most groups that are explained per queue. The oldest groups of each `sort` are chosen. */
const GROUPS_MAX = 12;
/** Most tasks under one limit that are read only for their names. */
const NAMED_MAX = 16;
/** For a full limit with keys: how many of the longest-waiting other keys become suspects. */
const OLDEST_KEYS = 3;
/** How many of the remaining keys become suspects, in a full and in a small sample. */
const OTHER_KEYS = { full: 16, small: 2 };

/** A waiting task that was read. It represents `count` tasks of its subqueue. */
interface SampledTask extends WaitingEntry {
  readonly readyAt: number;
  readonly count: number;
}

/** A queue with its groups of held-back tasks, ordered by their size times their waiting time. */
export type HeldQueue = QueueLoad & { readonly held: readonly HeldTasks[] };

/** The queues, workers and running tasks. */
export interface HeldWork extends WorkView {
  readonly queues: readonly HeldQueue[];
}

/** Reads the queues, workers and running tasks, and what holds back each queue's waiting tasks. */
export async function viewHeldWork(store: Store, now: number): Promise<HeldWork> {
  const work = await viewWork(store, now);
  const queues = await mapConcurrent(work.queues, async (queue) => ({
    ...queue,
    held: queue.waiting === 0 ? [] : await heldIn(store, now, queue, work),
  }));
  return { ...work, queues };
}

/** Samples, groups and explains the waiting tasks of one queue. */
async function heldIn(
  store: Store,
  now: number,
  view: QueueLoad,
  work: WorkView,
): Promise<readonly HeldTasks[]> {
  const judge = createJudge(store, now, work);
  const workers = workersOf(work.workers, view.queue);
  const isKnown = ({ name }: SampledTask) => workers.some(({ kinds }) => canRun(kinds, name));
  const all = await keysFirst(async (prefersKeys) =>
    groupsIn(store, now, await sampleQueue(store, now, view, prefersKeys)),
  );
  // The task that waits for a unique key may be replaced again and again, and so is never old.
  const waitsForKey = ({ first, limit }: Group) => limit === onceMoreName(first.name);
  const isHeld = ({ first }: Group) => !isKnown(first) || now - first.readyAt >= HELD_AFTER_MS;
  const byAge = all
    .filter((group) => isHeld(group) || waitsForKey(group))
    .toSorted((a, b) => a.first.readyAt - b.first.readyAt);
  const sorts = groupBy(byAge, ({ first, sort }) => (isKnown(first) ? sort : "unknown"));
  const chosen = new Set(interleave(sorts.values()).slice(0, GROUPS_MAX));
  const groups = byAge.filter((group) => chosen.has(group));
  const found = await mapConcurrent(groups, async ({ first, limit, sort: _sort, ...group }) => {
    const task = await readTask(store, first.id);
    if (!task) return [];
    const verdict = await judge(task, limit);
    const worst = verdict?.reason ?? NEXT;
    // A pause must not hide that no worker could run the tasks afterwards.
    const { missing = worst } = workersFor(workers, task);
    const facts = { idle: first.idle === true, first: first.id, since: new Date(first.readyAt) };
    const reasons = missing.code === worst.code ? [worst] : [worst, missing];
    const common = { ...verdict, ...group, ...facts };
    return reasons.map((reason) => ({ ...common, ...judged(reason, view.queue) }));
  });
  // Tasks outside the sample are added to a reason that applies to the whole queue. For any other
  // reason, the count becomes a lower bound.
  const unread = view.waiting - all.reduce((sum, { count }) => sum + count, 0);
  const held = mergeHeld(found.flat(), now).map((each) => {
    const { count, reason } = each;
    if (unread < 1) return { ...each, count: Math.round(count) };
    if (!RULES[reason.code]?.isOfQueue) return { ...each, count: Math.round(count), atLeast: true };
    // The tasks that were not read may be of any type.
    return { ...each, names: [], count: Math.round(count + unread) };
  });
  return mergeHeld(held, now);
}

function judged(reason: WhyReason, queue: string): Judged {
  return { reason, waitFor: ruleOf(reason)?.waitFor?.(queue, reason) ?? "" };
}

/** Why a waiting task does not start. */
type Judged = Pick<HeldTasks, "reason" | "waitFor" | typeof SUSPECTS>;

/**
 * Returns a function that gives the main reason why a waiting task does not start, or `undefined`
 * if nothing prevents it. All calls share one snapshot of the workers and running tasks. If several
 * limits hold a task back, the function prefers the given `limit`, or else one without a key.
 */
export function createJudge(
  store: Store,
  now: number,
  { workers, running }: Pick<WorkView, "workers" | "running">,
): (task: StoredTask, limit?: string) => Promise<Judged | undefined> {
  const known = new Map<string, Promise<QueueFacts>>();
  const factsOf = async (queue: string): Promise<QueueFacts> => ({
    settings: (await readQueueSettings(store, queue)).record,
    workers,
    running: running.tasks,
  });
  return async (task, limit) => {
    const { queue } = positionOf(task.spec, task.state);
    const facts = known.get(queue) ?? factsOf(queue);
    known.set(queue, facts);
    const reasons = await obstaclesTo(store, now, task, await facts);
    const [worst] = reasons;
    if (!worst) return undefined;
    const shared = limit ?? reasons.find((each) => each.limit && !each.limit.key)?.limit?.name;
    const reason = (worst.limit && reasons.find((each) => each.limit?.name === shared)) ?? worst;
    // If the chosen reason is reported only after a long wait, but another one is stalled, an empty
    // list of suspects tells the diagnosis to examine this task anyway.
    const isReportedLate = !reason.stalled && (RULES[reason.code]?.afterMs ?? Infinity) > GRACE_MS;
    const hidesStall = isReportedLate && reasons.some((each) => each.stalled);
    return { ...judged(reason, queue), ...(hidesStall && { [SUSPECTS]: [] }) };
  };
}

/** Merges groups that wait for the same thing, also across queues, and sorts the worst first. */
export function mergeHeld<Held extends HeldTasks>(held: readonly Held[], now: number): Held[] {
  const merged = new Map<string, Held>();
  for (const each of held) {
    const subject = `${each.waitFor} ${each.idle}`;
    const known = merged.get(subject);
    const [first, other] = known && isBetterExample(known, each) ? [known, each] : [each, known];
    const isUnnamed = first.names.length === 0 || other?.names.length === 0;
    merged.set(subject, {
      ...first,
      count: first.count + (other?.count ?? 0),
      ...(other?.atLeast && { atLeast: true }),
      names: isUnnamed ? [] : [...new Set([...first.names, ...(other?.names ?? [])])],
    });
  }
  // Idle work is meant to wait.
  const weight = ({ count, since, idle }: HeldTasks) =>
    idle ? 0 : count * (now - since.getTime());
  return [...merged.values()].toSorted((a, b) => weight(b) - weight(a));
}

/** A stalled group represents the merged one; otherwise the older group does. */
function isBetterExample(one: HeldTasks, other: HeldTasks): boolean {
  if (one.reason.stalled !== other.reason.stalled) return one.reason.stalled === true;
  return one.since <= other.since;
}

/** Sampled tasks with the same obstacle. `first` is the one that has waited longest. */
interface Group extends Pick<HeldTasks, "count" | "names" | typeof SUSPECTS> {
  readonly first: SampledTask;
  /** The limit that has no permit for them. */
  readonly limit: string | undefined;
  /** Their obstacle: no limit, a full limit, a paused limit, or a cost above the whole budget. */
  readonly sort: "free" | "limit" | "paused" | "over";
}

/** The waiting tasks that were read. Unless `isComplete`, some subqueues have none among them. */
interface Sample {
  readonly seen: readonly SampledTask[];
  readonly isComplete: boolean;
}

/** Groups waiting tasks by the limit that keeps them; the others by their name. */
async function groupsIn(store: Store, now: number, sample: Sample): Promise<Group[]> {
  const { seen, isComplete } = sample;
  const allLimits = seen.flatMap(({ limits }) => limits);
  const cache = await readPermitCache(store, allLimits);
  const tasks = seen.map((task) => {
    const lacking = task.limits.filter((limit) => cache.obstacle([limit], now));
    const over = lacking.find((limit) => cache.isOverBudget(limit));
    const paused = lacking.find((limit) => cache.isPaused(limit, now));
    // A limit on all tasks explains more than the limit of a single key.
    const full = lacking.find(({ key }) => key === undefined) ?? lacking[0];
    const sort: Group["sort"] =
      (over && "over") ?? (paused && "paused") ?? (full ? "limit" : "free");
    return { ...task, limit: (over ?? paused ?? full)?.name, sort };
  });
  const unlimited = tasks.filter(({ limit }) => limit === undefined);
  const free = await readWaiting(store, unlimited);
  const limitedTasks = tasks.filter(({ limit }) => limit !== undefined);
  const sameObstacle = groupBy(
    [...free, ...limitedTasks],
    ({ idle, name, limit, sort }) => `${idle === true} ${sort} ${limit ?? name}`,
  );
  const groups = await mapConcurrent([...sameObstacle.values()], async (own) => {
    const [first] = await earliest(store, own, "readyAt");
    if (!first) return [];
    const count = own.reduce((sum, task) => sum + task.count, 0);
    const names = await namesOf(store, own, first);
    const isHeld = first.limits.some((each) => hasHolders(each) && cache.obstacle([each], now));
    const unseen = isComplete || first.sort !== "limit" ? [] : await firstOfUnseen(store, first);
    const suspects = [...(isHeld ? await firstOfOtherKeys(store, own, first) : []), ...unseen];
    const others = (isHeld || unseen.length > 0) && { [SUSPECTS]: [...new Set(suspects)] };
    return [{ limit: first.limit, sort: first.sort, first, count, names, ...others }];
  });
  return groups.flat();
}

/**
 * The ids of the first waiting tasks of some limit keys other than that of `first`. One key can be
 * stalled while the key with the oldest task makes progress.
 */
async function firstOfOtherKeys(store: Store, tasks: readonly SampledTask[], first: SampledTask) {
  const keysOf = ({ limits }: SampledTask) => JSON.stringify(limits.map(({ key }) => key));
  const byAge = tasks.toSorted((a, b) => a.readyAt - b.readyAt);
  const subqueues = groupBy(byAge, keysOf);
  subqueues.delete(keysOf(first));
  const heads = [...subqueues.values()].flatMap((subqueue) => subqueue.slice(0, 1));
  const younger = heads.slice(OLDEST_KEYS);
  const some = [
    ...heads.slice(0, OLDEST_KEYS),
    ...spreadOver(younger, sampleSize(store, OTHER_KEYS), sampleIteration(store)),
  ];
  return (await readWaiting(store, some)).flatMap(({ id }) => id || []);
}

/** The ids of the first waiting tasks of keys that have holders, but may be outside the sample. */
async function firstOfUnseen(store: Store, { queue, limits }: SampledTask): Promise<string[]> {
  const keyed = limits.filter((limit) => hasHolders(limit) && limit.key !== undefined);
  const subqueues = await mapConcurrent(keyed, (limit) =>
    readBehindHolders(store, queue, limits, limit),
  );
  const heads = subqueues.flat().flatMap((subqueue) => waitingIn(subqueue.heads, false));
  return heads.flatMap(({ id }) => id || []);
}

/**
 * The task names in a group. An entry of which only the store key was read (`unread`) has no name,
 * so an even spread of those entries is read in full.
 */
async function namesOf(
  store: Store,
  tasks: readonly SampledTask[],
  first: SampledTask,
): Promise<string[]> {
  const step = Math.ceil(tasks.length / NAMED_MAX);
  const some = tasks.filter(({ unread }, at) => unread === undefined || at % step === 0);
  const read = [...(await readWaiting(store, some)), first];
  return [...new Set(read.flatMap(({ name }) => name || []))];
}

/** All tasks of a short queue; of a long one the first of each shard and subqueue. */
async function sampleQueue(
  store: Store,
  now: number,
  { queue, waiting }: QueueLoad,
  prefersKeys: boolean,
): Promise<Sample> {
  if (waiting <= READ_ALL_MAX) {
    const whole = await new PageReader(store).range(readyRange(queue), { limit: READ_ALL_MAX });
    if (!whole.more) return { seen: weighted(waitingIn(whole.entries, false)), isComplete: true };
  }
  const rare = await store.range(rareRange(queue), { limit: 1, keysOnly: true });
  const used = shardsOf(queue).filter(({ shard }) => rare.entries[0] || !isRareShard(shard));
  const shards = await mapConcurrent(used, ({ prefix }) =>
    store.range(prefixRange(prefix), { limit: PER_SHARD_MAX }),
  );
  const { subqueues, keysOnly, complete } = await sampleSubqueues(store, queue, prefersKeys);
  const further = complete ? [] : await furtherSubqueues(store, now, queue, subqueues);
  const seen = [
    ...shards.flatMap(({ entries }) => weighted(waitingIn(entries, false))),
    ...(await seenInSubqueues(store, subqueues, keysOnly)),
    ...(await seenInSubqueues(store, further, false)),
  ];
  return { seen, isComplete: complete };
}

async function seenInSubqueues(
  store: Store,
  subqueues: readonly (SubqueueSeen & Partial<LimitedSubqueue>)[],
  keysOnly: boolean,
): Promise<SampledTask[]> {
  const seen = await mapConcurrent(subqueues, async ({ range, heads, long, limits }) =>
    weighted(waitingIn(heads, keysOnly, limits), long ? await countIn(store, range) : heads.length),
  );
  return seen.flat();
}

/**
 * Gives each sampled task an equal share of `count`, the size of its subqueue. Tasks of a subqueue
 * have the same limits, so the sample can stand for all of them. Drops damaged entries.
 */
function weighted(tasks: readonly WaitingEntry[], count = tasks.length): SampledTask[] {
  const each = Math.max(1, count / tasks.length);
  return tasks.flatMap((task) => {
    const isDamaged = !task.id && task.unread === undefined;
    if (isDamaged || task.readyAt === undefined) return [];
    return [{ ...task, readyAt: task.readyAt, count: each }];
  });
}

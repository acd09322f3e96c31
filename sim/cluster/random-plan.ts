/** Draws the plan of a cluster. Each has only some features, because some hide others. */
import { type Chance, chanceFor } from "../engine/chance.ts";
import {
  type Arrival,
  type ClusterPlan,
  type Outage,
  type PlannedWorker,
  SETUP_MS,
} from "./plan.ts";
import { LIMITED_TYPES, type TaskType } from "./tasks.ts";

const QUEUES = ["default", "mail", "video"];
/** The work that arrives, as a share of what all slots can do. */
const LOADS = [0.1, 0.7, 0.7, 1.3, 2];
/** Longer than any wait that the invariants allow beside a free slot. */
const TAIL_MS = 2_500;
const MINUTE_MS = 60_000;

interface Shape {
  readonly chance: Chance;
  readonly queues: readonly string[];
  readonly types: readonly TaskType[];
  readonly load: number;
  /** Tasks arrive until this time. */
  readonly busyMs: number;
}

/** The plan of a seed. */
export function clusterPlanOf(seed: number): ClusterPlan {
  const chance = chanceFor(seed, "cluster");
  if (seed % 20 === 0) return steadyBacklogOf(seed, chance);
  if (seed % 20 === 12) return oneSlotOf(seed, chance);
  if (seed % 5 === 1) return customersOf(seed, chance);
  const size = sizeOf(chance);
  const load = chance.pick(LOADS);
  const isLong = size <= 3 && chance.happens(0.01);
  const usualMs = load > 1 ? chance.pick([4_000, 4_000, 10_000]) : chance.pick([1_500, 4_000]);
  const busyMs = isLong ? 2 * MINUTE_MS : usualMs;
  const queues = QUEUES.slice(0, chance.pick([1, 1, 2, 3]));
  const shape = { chance, queues, types: typesOf(chance), load, busyMs };
  const workers = workersOf(size, shape);
  const bounded = queues.filter(() => chance.happens(0.15));
  return {
    seed,
    workers,
    arrivals: arrivalsOf(workers, shape),
    outages: outagesOf(size, shape),
    queueConcurrency: Object.fromEntries(bounded.map((queue) => [queue, 1 + chance.below(3)])),
    endsAt: busyMs + TAIL_MS,
  };
}

/**
 * One worker stays full while the others have a lasting backlog of one priority. Other plans are
 * too short or too mixed for a task to be passed again and again.
 */
function steadyBacklogOf(seed: number, chance: Chance): ClusterPlan {
  const others = 1 + chance.below(2);
  const type = chance.pick<TaskType>(["plain", "plain", "sharedWide"]);
  const gapMs = 150;
  const backlog = Array.from({ length: 110 }, (_, index) => ({
    at: 2 * SETUP_MS + index * gapMs,
    ms: others * gapMs * chance.between(1.5, 2.5),
    type,
  }));
  return {
    seed,
    workers: Array.from({ length: 1 + others }, () => ({ concurrency: 1 })),
    arrivals: [{ at: SETUP_MS, ms: MINUTE_MS }, ...backlog],
    endsAt: backlog.length * gapMs,
  };
}

/** A single worker with one slot finds a backlog. Most tasks are so quick that it takes ahead. */
function oneSlotOf(seed: number, chance: Chance): ClusterPlan {
  const priorities = chance.pick([[0], [0, 0, 0, 9]]);
  const arrivals = Array.from({ length: 100 }, (_, index) => ({
    at: SETUP_MS + index,
    ms: chance.happens(0.12) ? chance.between(100, 210) : chance.between(0.05, 0.5),
    priority: chance.pick(priorities),
  }));
  return { seed, workers: [{ concurrency: 1, joinsAt: 3 * SETUP_MS }], arrivals, endsAt: 8_000 };
}

/** Several keys have a backlog, one a far longer one, for longer than any pass is excused. */
function customersOf(seed: number, chance: Chance): ClusterPlan {
  const workers = Array.from({ length: 2 + chance.below(2) }, () => ({
    concurrency: 1 + chance.below(2),
  }));
  const slots = workers.reduce((sum, { concurrency }) => sum + concurrency, 0);
  const type = chance.pick<TaskType>(["keyedWide", "keyedFirst", "sharedFirst"]);
  const counts = [50, ...Array.from({ length: 1 + chance.below(3) }, () => 4 + chance.below(10))];
  const arrivals = counts.flatMap((count, customer) => {
    const at = SETUP_MS + customer * chance.below(500);
    return Array.from({ length: count }, () => ({
      at,
      ms: slots * chance.between(100, 300),
      type,
      key: `k${customer}`,
    }));
  });
  return { seed, workers, arrivals, endsAt: 12_000 };
}

function sizeOf(chance: Chance): number {
  if (chance.happens(0.06)) return 9 + chance.below(16);
  return chance.happens(0.2) ? 5 + chance.below(4) : 2 + chance.below(3);
}

function typesOf(chance: Chance): TaskType[] {
  const types: TaskType[] = ["plain", "plain", "other"];
  if (chance.happens(0.2)) types.push("parent");
  if (chance.happens(0.55)) return types;
  const limited = Array.from({ length: 1 + chance.below(3) }, () => chance.pick(LIMITED_TYPES));
  return chance.happens(0.3) ? limited : [...types, ...limited];
}

function workersOf(size: number, { chance, queues, types, busyMs }: Shape): PlannedWorker[] {
  const concurrencies = size > 8 ? [1, 1, 2, 3] : [1, 1, 2, 3, 3, 5, 10];
  const otherQueues = chance.pick([0, 0.6]);
  const otherTypes = chance.pick([0, 0, 0.4]);
  const changes = chance.pick([0, 0.3]);
  return Array.from({ length: size }, (_, index) => {
    const concurrency = chance.pick(concurrencies);
    // The first worker may run every task.
    if (index === 0) return { concurrency, queues };
    const joinsAt = chance.happens(changes) ? chance.between(SETUP_MS, busyMs) : 0;
    const drain = {
      drainsAt: chance.between(joinsAt, busyMs) + SETUP_MS,
      drainMs: chance.pick([500, 10 * MINUTE_MS]),
    };
    const some = new Set([chance.pick(queues), chance.pick(queues)]);
    return {
      concurrency,
      queues: chance.happens(otherQueues) ? [...some] : queues,
      lacks: chance.happens(otherTypes) ? [chance.pick(types)] : [],
      joinsAt,
      ...(chance.happens(changes) && drain),
    };
  });
}

function arrivalsOf(workers: readonly PlannedWorker[], shape: Shape): Arrival[] {
  const { chance, queues, types, load, busyMs } = shape;
  const slots = workers.reduce((sum, { concurrency }) => sum + concurrency, 0);
  const count = Math.round(15 + 25 * Math.min(load, 1.5) + slots * load);
  const quickShare = chance.pick([0, 0.2, 0.6]);
  const meanMs = (load * slots * busyMs) / count / (1 - quickShare);
  const priorities = chance.pick([[0], [0, 0, 0, 9], [0, 3, 5, 9]]);
  const keys = chance.pick([1, 3, 12]);
  const failing = chance.pick([0, 0, 0, 0.15]);
  const delayed = chance.pick([0, 0.3]);
  const arrival = (at: number, ms: number): Arrival => ({
    at,
    ms,
    type: chance.pick(types),
    queue: chance.pick(queues),
    priority: chance.pick(priorities),
    key: `k${chance.below(keys)}`,
    failures: chance.happens(failing) ? 1 + chance.below(2) : 0,
    children: 1 + chance.below(3),
    delayMs: chance.happens(delayed) ? chance.below(2_000) : 0,
  });
  const anyTime = () => chance.between(SETUP_MS, busyMs);
  const bursts = Array.from({ length: chance.pick([0, 0, 1, 3]) }, anyTime);
  const usual = Array.from({ length: count }, () => {
    const at = bursts.length > 0 && chance.happens(0.6) ? chance.pick(bursts) : anyTime();
    const isQuick = chance.happens(quickShare);
    return arrival(at, isQuick ? chance.between(1, 20) : meanMs * chance.between(0.1, 1.9));
  });
  // These keep some workers full.
  const long = Array.from({ length: Math.ceil(slots * chance.pick([0, 0.15, 0.4])) }, () =>
    arrival(SETUP_MS + chance.below(300), chance.between(1, 3) * MINUTE_MS),
  );
  return [...long, ...usual];
}

function outagesOf(size: number, { chance, busyMs }: Shape): Outage[] {
  return Array.from({ length: chance.pick([0, 0, 0, 1, 2]) }, () => ({
    at: chance.between(SETUP_MS, busyMs),
    worker: `w${1 + chance.below(size)}`,
    ...(chance.happens(0.6) && { frozenMs: chance.pick([400, 3_000, 8_000]) }),
  }));
}

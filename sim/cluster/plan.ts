/** What happens in a cluster. Times are milliseconds since the beginning of the world. */
import type { Restore } from "../restores/plan.ts";
import type { TaskType, Work } from "./tasks.ts";

/** One worker. The first is named `w1`. */
export interface PlannedWorker {
  readonly concurrency: number;
  /** Default: only `default`. */
  readonly queues?: readonly string[];
  /** The types that it does not define. */
  readonly lacks?: readonly TaskType[];
  /** Default 0. */
  readonly joinsAt?: number;
  readonly drainsAt?: number;
  /** Default: longer than any handler. */
  readonly drainMs?: number;
}

/** One enqueue. By default, of a `plain` task of priority 0 in the queue `default`. */
export interface Arrival extends Work {
  /** At least {@link SETUP_MS}. */
  readonly at: number;
  readonly type?: TaskType;
  readonly queue?: string;
  readonly priority?: number;
  readonly delayMs?: number;
}

/** A worker stops responding. It is skipped while another one is frozen, or dead and registered. */
export interface Outage {
  readonly at: number;
  readonly worker: string;
  /** Without it, the worker dies. */
  readonly frozenMs?: number;
}

/** One world. */
export interface ClusterPlan {
  /** Decides the ids, the latencies and the order of simultaneous events. */
  readonly seed: number;
  readonly workers: readonly PlannedWorker[];
  readonly arrivals: readonly Arrival[];
  readonly outages?: readonly Outage[];
  /** The queues that have a `concurrency` of their own. */
  readonly queueConcurrency?: Readonly<Record<string, number>>;
  /** When the store returns to an earlier state. */
  readonly restores?: readonly Restore[];
  /** The world ends then, or when all tasks have ended. */
  readonly endsAt: number;
}

/** By this time the producer has started, and has configured the queues. */
export const SETUP_MS = 200;

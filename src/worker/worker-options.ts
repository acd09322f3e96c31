import { InvalidOptionsError } from "../base/errors.ts";
import { type Duration, durationMs } from "../base/time/duration.ts";
import { requireBoolean, requireInteger, requireKnownKeys, shown } from "../base/values/options.ts";
import {
  type IdleOptions,
  type ResolvedIdleOptions,
  resolveIdleOptions,
} from "../host/headroom/idle-options.ts";
import { LEASE_TTL_MS_MAX } from "../store/limits.ts";
import { ALL_QUEUES, DEFAULT_QUEUE, requireQueue, requireWorkerName } from "../task/keys/names.ts";
import {
  type IsolationOptions,
  type ResolvedIsolationOptions,
  resolveIsolationOptions,
} from "./isolation/isolation-options.ts";
import { resolveRelease } from "./release.ts";
import type { ScaleBounds } from "./scale/next-capacity.ts";
import { TEST_HOOKS, type TestHooks } from "./steps/test-hooks.ts";

/** Options of a worker. */
export interface WorkerOptions {
  /**
   * The display name of this worker: 1 to 64 ASCII letters, digits, `_`, `.` and `-`. Logs,
   * metrics, `why` and the dashboard show it. Default: the name of its host.
   */
  readonly name?: string | undefined;
  /**
   * The version of your code, in up to 64 characters. Attempts record it, and plots mark where it
   * changed. Default: `ETASK_RELEASE`, or the variable that your deploy platform sets.
   */
  readonly release?: string | undefined;
  /**
   * Number of tasks that this worker runs at once, 1 to 10,000. Default 3. With `{ min, max }`, the
   * number grows while tasks wait and the host has room, and shrinks when slots are unused or the
   * host is full.
   */
  readonly concurrency?: number | { readonly min: number; readonly max: number } | undefined;
  /** The queues to serve, 1 to 64, or `"*"` for all, including new ones. Default `["default"]`. */
  readonly queues?: readonly string[] | "*" | undefined;
  /**
   * Time after this process's death until its tasks go back to their queues, 2 s to 1 h. Default 15
   * s. A shorter time recovers faster; a longer one survives longer pauses of process or network.
   */
  readonly leaseTtl?: Duration | undefined;
  /**
   * How long `stop()` waits for running tasks before it requeues them, 0 to 1 day. Default 20 s,
   * which leaves time to requeue them before Kubernetes kills the process after 30 s.
   */
  readonly drain?: Duration | undefined;
  /**
   * How long a workflow stays in memory while it waits for its next step to end, 0 to 1 h.
   * Default 5 s. After that its task sleeps, and the handler is called again when a step has ended.
   */
  readonly awake?: Duration | undefined;
  /** Settings for the threads and processes that run isolated tasks. */
  readonly isolation?: IsolationOptions | undefined;
  /**
   * The load below which the host runs idle tasks (`when: "idle"`), or `false` to run none. Default
   * `{}`, in which each condition has its default.
   */
  readonly idle?: IdleOptions | false | undefined;
  /**
   * Whether to record once a minute how many tasks ran and how long they took, for the dashboard,
   * findings and `etask tasks why`. Default true.
   */
  readonly statistics?: boolean | undefined;
}

/** {@link WorkerOptions}, validated and with all defaults. */
export interface ResolvedWorkerOptions {
  /** `undefined`: the worker is shown under the name of its host. */
  readonly name: string | undefined;
  readonly release: string | undefined;
  /** The initial number of slots. */
  readonly concurrency: number;
  /** `undefined`: the number of slots is fixed. */
  readonly scale: ScaleBounds | undefined;
  readonly queues: readonly string[];
  readonly leaseTtlMs: number;
  readonly drainMs: number;
  readonly awakeMs: number;
  /** The hooks by which `testApp` controls workflows; `undefined` outside of tests. */
  readonly testHooks: TestHooks | undefined;
  readonly isolation: ResolvedIsolationOptions;
  /** `undefined`: no idle tasks are taken. */
  readonly idle: ResolvedIdleOptions | undefined;
  readonly statistics: boolean;
}

const OPTIONS = [
  "name",
  "release",
  "concurrency",
  "queues",
  "leaseTtl",
  "drain",
  "awake",
  "isolation",
  "idle",
  "statistics",
];
const QUEUES_MAX = 64;
const CONCURRENCY_MAX = 10_000;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function resolveWorkerOptions(given: WorkerOptions = {}): ResolvedWorkerOptions {
  requireKnownKeys("worker", given, OPTIONS);
  const queues = given.queues === ALL_QUEUES ? [ALL_QUEUES] : (given.queues ?? [DEFAULT_QUEUE]);
  if (!Array.isArray(queues) || queues.length < 1 || queues.length > QUEUES_MAX) {
    throw new InvalidOptionsError(
      `queues must be a list of 1 to ${QUEUES_MAX} queue names, or "*"; got ${shown(queues)}.`,
    );
  }
  const { idle = {} } = given;
  const isAll = queues.includes(ALL_QUEUES);
  if (isAll && queues.length > 1) {
    throw new InvalidOptionsError(
      `queues must be either "*", which means all queues, or names; got ${shown(queues)}.`,
    );
  }
  return {
    name: given.name === undefined ? undefined : requireWorkerName(given.name),
    release: resolveRelease(given.release),
    ...resolveConcurrency(given.concurrency),
    queues: isAll ? [ALL_QUEUES] : [...new Set(queues.map((queue) => requireQueue(queue)))],
    leaseTtlMs: durationMs("leaseTtl", given.leaseTtl ?? 15_000, 2_000, LEASE_TTL_MS_MAX),
    drainMs: durationMs("drain", given.drain ?? 20_000, 0, 86_400_000),
    awakeMs: durationMs("awake", given.awake ?? 5_000, 0, 3_600_000),
    testHooks: (given as { [TEST_HOOKS]?: TestHooks })[TEST_HOOKS],
    isolation: resolveIsolationOptions(given.isolation),
    idle: idle === false ? undefined : resolveIdleOptions(idle),
    statistics: requireBoolean("statistics", given.statistics ?? true),
  };
}

function resolveConcurrency(given: WorkerOptions["concurrency"] = 3) {
  if (typeof given !== "object") {
    const concurrency = requireInteger("concurrency", given, 1, CONCURRENCY_MAX);
    return { concurrency, scale: undefined };
  }
  requireKnownKeys("concurrency", given, ["min", "max"]);
  const min = requireInteger("concurrency.min", given.min, 1, CONCURRENCY_MAX);
  const max = requireInteger("concurrency.max", given.max, min, CONCURRENCY_MAX);
  return { concurrency: min, scale: max === min ? undefined : { min, max } };
}

/** The most tasks that a worker with these options may run at once. */
export function concurrencyMax(
  options: Pick<ResolvedWorkerOptions, "concurrency" | "scale">,
): number {
  return options.scale?.max ?? options.concurrency;
}

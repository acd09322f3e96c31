import { type Duration, durationMs } from "../../base/time/duration.ts";
import { type ByteSize, byteSize } from "../../base/values/byte-size.ts";
import { requireInteger, requireKnownKeys } from "../../base/values/options.ts";
import { RUNNER_BYTES_MAX, RUNNER_BYTES_MIN } from "../../task/define/isolate.ts";

/** Options for the *runners*: the threads and processes that run isolated tasks. */
export interface IsolationOptions {
  /** Memory limit of a runner whose task sets none, 192 MiB to 64 GiB. Default 512 MiB. */
  readonly memory?: ByteSize | undefined;
  /** Number of attempts after which a runner is replaced, 1 to 1,000,000. Default 1,000. */
  readonly attemptsMax?: number | undefined;
  /**
   * Memory use after an attempt above which a runner is replaced, up to 64 GiB. Default: 3/4 of its
   * limit.
   */
  readonly recycleMemory?: ByteSize | undefined;
  /** Time without work after which a runner is ended, 0 to 1 day. Default 1 minute. */
  readonly idle?: Duration | undefined;
}

/** {@link IsolationOptions}, validated and with all defaults. */
export interface ResolvedIsolationOptions {
  readonly memoryBytes: number;
  readonly attemptsMax: number;
  /** `undefined`: a fraction of each runner's memory limit. */
  readonly recycleBytes: number | undefined;
  readonly idleMs: number;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function resolveIsolationOptions(given: IsolationOptions = {}): ResolvedIsolationOptions {
  requireKnownKeys("isolation", given, ["memory", "attemptsMax", "recycleMemory", "idle"]);
  const { memory = "512MiB", attemptsMax = 1_000, recycleMemory, idle = "1m" } = given;
  return {
    memoryBytes: byteSize("isolation.memory", memory, RUNNER_BYTES_MIN.process, RUNNER_BYTES_MAX),
    attemptsMax: requireInteger("isolation.attemptsMax", attemptsMax, 1, 1_000_000),
    recycleBytes:
      recycleMemory === undefined
        ? undefined
        : byteSize("isolation.recycleMemory", recycleMemory, 1, RUNNER_BYTES_MAX),
    idleMs: durationMs("isolation.idle", idle, 0, 86_400_000),
  };
}

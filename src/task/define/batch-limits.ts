/** Validates the options of `batched()`, which runs many tasks in one call of their handler. */

import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { requireInteger, requireKnownKeys } from "../../base/values/options.ts";
import { BATCH } from "./internal-members.ts";
import { resolveIsolate } from "./isolate.ts";
import type { TaskOptions } from "./task-options.ts";

/** When the handler of a batched task is called. */
export interface BatchOptions {
  /** The largest number of tasks in one call of the handler, from 1 to 1,000. */
  readonly size: number;
  /** How long the first task waits for others at most, from 0 to 10 minutes. Default 100 ms. */
  readonly wait?: Duration | undefined;
}

/** {@link BatchOptions} after validation, with the default filled in. */
export interface BatchLimits {
  readonly size: number;
  readonly waitMs: number;
}

const SIZE_MAX = 1_000;
const DEFAULT_WAIT_MS = 100;
const WAIT_MS_MAX = 600_000;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function resolveBatch(given: BatchOptions): BatchLimits {
  requireKnownKeys("batched()", given, ["size", "wait"]);
  return {
    size: requireInteger("size", given.size, 1, SIZE_MAX),
    waitMs: durationMs("wait", given.wait ?? DEFAULT_WAIT_MS, 0, WAIT_MS_MAX),
  };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for a task that is batched and isolated. */
export function refuseIsolatedBatch(
  task: TaskOptions & { readonly name: string; readonly [BATCH]?: BatchLimits },
): void {
  const { name, isolate, [BATCH]: batch } = task;
  if (batch === undefined || resolveIsolate(isolate) === undefined) return;
  throw new InvalidOptionsError(
    `Task ${name} is batched, so it cannot be isolated: a runner handles one task at a time. ` +
      'Remove isolate, or set it to "inline".',
  );
}

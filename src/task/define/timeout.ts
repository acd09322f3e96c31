/**
 * Validates the option `timeout`. The soft limit asks the handler to stop, by aborting
 * `ctx.signal`. The hard limit fails the attempt even if the handler keeps running.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs, isOptions } from "../../base/time/duration.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import type { TimeoutRecord } from "../records/records.ts";

/** Time limits of one attempt, from 10 ms to 24 days each. */
export interface TimeoutOptions {
  /**
   * After this time, `ctx.signal` aborts with the reason `"timeout"`. From 10 ms to 24 days.
   * Default: no soft limit.
   */
  readonly soft?: Duration | undefined;
  /**
   * After this time, the attempt has failed, whatever the handler does. From 10 ms to 24 days, and
   * not less than `soft`. Default: 10 s after `soft`.
   */
  readonly hard?: Duration | undefined;
}

const MS_MIN = 10;
const MS_MAX = 24 * 86_400_000;
/** The default time between the soft and the hard limit. */
const GRACE_MS = 10_000;

/**
 * Resolves the option `timeout`; a duration alone is the soft limit.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed.
 */
export function resolveTimeout(given: Duration | TimeoutOptions): TimeoutRecord {
  if (!isOptions(given)) return withGrace(durationMs("timeout", given, MS_MIN, MS_MAX));
  requireKnownKeys("timeout", given, ["soft", "hard"]);
  const { soft, hard } = given;
  const softMs = soft === undefined ? undefined : durationMs("timeout.soft", soft, MS_MIN, MS_MAX);
  const hardMs = hard === undefined ? undefined : durationMs("timeout.hard", hard, MS_MIN, MS_MAX);
  if (softMs === undefined && hardMs === undefined) {
    throw new InvalidOptionsError("timeout must have soft, hard or both; got neither.");
  }
  if (hardMs === undefined) return withGrace(softMs as number);
  if (softMs === undefined) return { hardMs };
  if (softMs <= hardMs) return { softMs, hardMs };
  throw new InvalidOptionsError(
    `timeout.hard must not be less than timeout.soft; got soft ${softMs} ms and hard ${hardMs} ms.`,
  );
}

function withGrace(softMs: number): TimeoutRecord {
  return { softMs, hardMs: softMs + GRACE_MS };
}

/** Whether a definition's tasks end at some time, even if they are only waiting. */
export function hasDeadline(task: { expiresIn?: unknown; totalTimeout?: unknown }): boolean {
  return (task.expiresIn ?? task.totalTimeout) !== undefined;
}

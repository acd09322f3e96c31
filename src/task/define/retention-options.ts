/** Validates the option `retention`. */
import { type Duration, durationMs, isOptions, TEN_YEARS_MS } from "../../base/time/duration.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import type { RetentionRecord } from "../records/records.ts";

/** How long a task is kept after its end; 0 removes it as soon as its end is known. */
export interface RetentionOptions {
  /**
   * How long a task is kept after its success, from 0 to 10 years. Default 1 h, or 4 days if
   * the call gave an `id` and the queue has no `keep`.
   */
  readonly succeeded?: Duration | undefined;
  /** How long a task is kept after any other end, from 0 to 10 years. Default 7 days. */
  readonly failed?: Duration | undefined;
}

/** The default retention. */
export const DEFAULT_RETENTION: RetentionRecord = {
  succeededMs: 3_600_000,
  failedMs: 7 * 86_400_000,
};

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the invalid field. */
export function resolveRetention(given: Duration | RetentionOptions): RetentionRecord {
  if (!isOptions(given)) {
    const ms = durationMs("retention", given, 0, TEN_YEARS_MS);
    return { succeededMs: ms, failedMs: ms };
  }
  requireKnownKeys("retention", given, ["succeeded", "failed"]);
  const { succeeded } = given;
  const failed = given.failed ?? DEFAULT_RETENTION.failedMs;
  const failedMs = durationMs("retention.failed", failed, 0, TEN_YEARS_MS);
  if (succeeded === undefined || succeeded === null) {
    return { succeededMs: DEFAULT_RETENTION.succeededMs, failedMs, succeededByDefault: 1 };
  }
  return { succeededMs: durationMs("retention.succeeded", succeeded, 0, TEN_YEARS_MS), failedMs };
}

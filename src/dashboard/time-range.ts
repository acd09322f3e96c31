/** Parses `since` and `until` for the dashboard's lists of errors, tasks and task types. */
import { InvalidOptionsError } from "../base/errors.ts";
import { momentMs } from "../base/time/moment.ts";
import type { TimeRange } from "../client/contract.ts";

/** Both ends belong to the range. One that was not given is infinite. */
export interface RangeMs {
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** The range in a URL, where an empty value means none. */
export function rangeIn(query: URLSearchParams): TimeRange {
  return { since: query.get("since") || undefined, until: query.get("until") || undefined };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the end that is not allowed. */
export function resolveRange({ since, until }: TimeRange, now: number): RangeMs {
  const sinceMs = since === undefined ? Number.NEGATIVE_INFINITY : momentMs("since", since, now);
  const untilMs = until === undefined ? Number.POSITIVE_INFINITY : momentMs("until", until, now);
  if (sinceMs > untilMs) throw new InvalidOptionsError("since must not be later than until.");
  return { sinceMs, untilMs };
}

/** Whether a time is in the range; an absent one is not. */
export function isWithin({ sinceMs, untilMs }: RangeMs, at: Date | undefined): boolean {
  return at !== undefined && at.getTime() >= sinceMs && at.getTime() <= untilMs;
}

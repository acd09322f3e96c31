/** Keeps the list of failed tries in a step's record, and turns it into views for users. */
import { failureSummary, shownFailure } from "../failure.ts";
import { type AttemptView, dateOf } from "../read/view.ts";
import type { FailedTry, StepRecord } from "./step-record.ts";

/** Most failed tries in a record: the very first one, and the most recent ones. */
const FAILED_TRIES_MAX = 10;

/** A try of a function, or an attempt of a task. Its number keeps growing after a manual retry. */
export interface TryView
  extends Pick<
    AttemptView,
    "attempt" | "startedAt" | "endedAt" | "retryAt" | "outcome" | "error"
  > {}

/**
 * The failed tries in a record. compat(data): a record of 0.3.0 has no list, and describes only its
 * last try.
 */
export function failedTriesIn(record: Partial<StepRecord>): readonly FailedTry[] {
  const { failedTries, failure, error = failure, tries, at = 0, since = at, until } = record;
  if (failedTries) return failedTries;
  if (!error || !tries) return [];
  return [{ attempt: tries, since, at, ...(until && { until }), error: failureSummary(error) }];
}

/** Adds a failed try, and drops an old one if there are too many. */
export function withFailedTry(
  before: readonly FailedTry[],
  failed: Omit<FailedTry, "attempt">,
): FailedTry[] {
  const next = { ...failed, attempt: nextNumber(before), error: failureSummary(failed.error) };
  const all = [...before, next];
  return all.length > FAILED_TRIES_MAX ? all.toSpliced(1, 1) : all;
}

function nextNumber(failed: readonly FailedTry[]): number {
  return (failed.at(-1)?.attempt ?? 0) + 1;
}

/** The tries that have ended; none if the first one has succeeded. */
export function tryViews(record: Partial<StepRecord>): TryView[] {
  const failed = failedTriesIn(record);
  const views = failed.map(
    ({ attempt, since, at, until, error }): TryView => ({
      attempt,
      startedAt: new Date(since),
      endedAt: new Date(at),
      retryAt: dateOf(until),
      outcome: "failed",
      error: shownFailure(error),
    }),
  );
  const { done, error, resolved, at = 0, since = at } = record;
  if (failed.length === 0 || !done || error || resolved) return views;
  const times = { startedAt: new Date(since), endedAt: new Date(at) };
  return [
    ...views,
    { attempt: nextNumber(failed), ...times, outcome: "succeeded", error: undefined },
  ];
}

/**
 * Finds out whether the failures of a task type cluster on one release, worker, node or tag. The
 * diagnosis uses this to point at the likely cause.
 *
 * Workers publish how many of their recent attempts have succeeded and failed, in *rows*: one for a
 * task type, and further ones for single nodes and tags. A group of rows is a *cluster* if it fails
 * much more often than the other attempts, several tasks are affected, and a G-test (a statistical
 * test of two proportions) rules out chance.
 */
import { keepsFailing, type OutcomeCounts } from "../records/process-records.ts";
import type { LiveWorker } from "./live-workers.ts";

/** A cluster needs this many failing tasks. Fewer may each have a cause of their own. */
const FAILED_TASKS_MIN = 3;
/** A cluster's failure rate is at least this many times that of the other attempts. */
const RATIO_MIN = 2.5;
/** The G-test's statistic that chance exceeds about once in 50,000 comparisons. */
const G_MIN = 18;

/** How some attempts have ended. */
export type OutcomeTally = Pick<OutcomeCounts, "succeeded" | "failed">;

/** Counts with the worker that has reported them. */
export type OutcomeRow = OutcomeCounts & { readonly worker: LiveWorker };

/** Attempts of one task type that share something, and fail far more often than the others. */
export interface FailureCluster {
  readonly kind: "release" | "worker" | "node" | "tag";
  /** The name of the release, worker or node, or the digest of the tag. */
  readonly subject: string;
  readonly rows: readonly OutcomeRow[];
  /** The attempts with which the cluster was compared. */
  readonly others: OutcomeTally;
}

/** All counts of these workers. */
export function outcomeRows(workers: readonly LiveWorker[]): OutcomeRow[] {
  return workers.flatMap((worker) => worker.outcomes?.map((row) => ({ ...row, worker })) ?? []);
}

/** The clusters by node or by tag among the rows of one task type. */
export function clustersSharing(
  kind: "node" | "tag",
  all: readonly OutcomeRow[],
): FailureCluster[] {
  return [...Map.groupBy(all, (row) => row[kind] ?? "")].flatMap(([subject, rows]) => {
    const others = rows.map((row) => ({
      succeeded: row.othersSucceeded,
      failed: row.othersFailed,
    }));
    return subject === "" ? [] : clusterOf(kind, subject, rows, sumOfTallies(others));
  });
}

/** Returns these rows as one cluster if they fail far more often than `others`; else nothing. */
export function clusterOf(
  kind: FailureCluster["kind"],
  subject: string,
  rows: readonly OutcomeRow[],
  others: OutcomeTally,
): FailureCluster[] {
  const own = sumOfTallies(rows);
  const tasks = [...new Set(rows.flatMap((row) => row.tasks))];
  const both = sumOfTallies([own, others]);
  const g = 2 * (logLikelihood(own) + logLikelihood(others) - logLikelihood(both));
  const standsOut = g >= G_MIN && failedShare(own) >= RATIO_MIN * failedShare(others);
  const isMany = tasks.length >= FAILED_TASKS_MIN && keepsFailing({ ...own, tasks });
  return standsOut && isMany ? [{ kind, subject, rows, others }] : [];
}

/** The log-likelihood of a tally at its own failure rate. A count of 0 contributes 0. */
function logLikelihood({ succeeded, failed }: OutcomeTally): number {
  const term = (count: number) => count && count * Math.log(count / (succeeded + failed));
  return term(succeeded) + term(failed);
}

/** The share of the attempts that have failed. */
export function failedShare({ succeeded, failed }: OutcomeTally): number {
  return failed / (succeeded + failed);
}

/** Adds up tallies. */
export function sumOfTallies(tallies: readonly OutcomeTally[]): OutcomeTally {
  const sum = (end: keyof OutcomeTally) => tallies.reduce((all, tally) => all + tally[end], 0);
  return { succeeded: sum("succeeded"), failed: sum("failed") };
}

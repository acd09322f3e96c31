/** Statistics as people read them: counts, means and percentiles. */
import { type KindStatistics, TIME_BUCKETS_S, TimeCounter } from "../records/statistics.ts";

/**
 * A distribution of times. The mean is exact. The percentiles are right to a factor of 2.5, except
 * that up to 5 ms they are upper bounds, and 2 hours means "longer".
 */
export interface TimeSummary {
  readonly meanMs: number;
  readonly medianMs: number;
  readonly p95Ms: number;
}

/** The attempts that ended in a period. A time is absent if none was measured. */
export interface WorkSummary {
  readonly succeeded: number;
  readonly failed: number;
  /** Failed attempts that were retried. */
  readonly retried: number;
  /** How long first attempts waited for a worker. */
  readonly wait: TimeSummary | undefined;
  readonly run: TimeSummary | undefined;
  /** For workflows: from their enqueue to their end. */
  readonly lasted: TimeSummary | undefined;
}

/** Adds up the statistics of any queues and tasks. */
export class WorkCounter {
  readonly #counts = { succeeded: 0, failed: 0, retried: 0 };
  readonly #waited = new TimeCounter();
  readonly #ran = new TimeCounter();
  readonly #lasted = new TimeCounter();

  add(kinds: readonly KindStatistics[]): this {
    for (const { ended, waited, ran, lasted } of kinds) {
      this.#counts.succeeded += ended.succeeded ?? 0;
      this.#counts.failed += ended.failed ?? 0;
      this.#counts.retried += (ended.retry ?? 0) + (ended.timeout ?? 0);
      this.#waited.add(waited);
      this.#ran.add(ran);
      if (lasted) this.#lasted.add(lasted);
    }
    return this;
  }

  get summary(): WorkSummary {
    const [wait, run, lasted] = [this.#waited, this.#ran, this.#lasted].map(summaryOf);
    return { ...this.#counts, wait, run, lasted };
  }
}

function summaryOf(times: TimeCounter): TimeSummary | undefined {
  const total = times.counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return undefined;
  return {
    meanMs: Math.round(times.sumMs / total),
    medianMs: quantileMs(times, total, 0.5),
    p95Ms: quantileMs(times, total, 0.95),
  };
}

/**
 * Estimates a quantile from a histogram; `share` is 0.5 for the median.
 *
 * It finds the bucket of that quantile, and returns the geometric mean of the bucket's bounds. The
 * upper bound is capped by the longest time. No bucket spans more than a factor of 6, so the
 * estimate is wrong by less than a factor of 2.5. The first and the last bucket have only one
 * bound, which is returned.
 */
function quantileMs({ counts, maxMs, sumMs }: TimeCounter, total: number, share: number): number {
  const rank = Math.ceil(total * share);
  let before = 0;
  const bucket = counts.findIndex((count) => {
    before += count;
    return before >= rank;
  });
  const [from, bound] = [TIME_BUCKETS_S[bucket - 1], TIME_BUCKETS_S[bucket]];
  if (bound === undefined) return (from ?? 0) * 1_000;
  const to = Math.min(bound, maxMs / 1_000);
  // The sum gives another lower bound: even if all later times were the longest one, the first
  // `rank` times must make up the rest of the sum.
  const least = Math.min(to, (sumMs - (total - rank) * maxMs) / rank / 1_000);
  return Math.round(Math.sqrt(Math.max(from ?? to, least) * to) * 1_000);
}

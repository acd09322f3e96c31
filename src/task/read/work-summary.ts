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
  /** The true median and 95th percentile lie within these bounds, which etask always sets. */
  readonly medianBounds?: TimeBounds;
  readonly p95Bounds?: TimeBounds;
}

/** The least and the most that a time can be. */
export interface TimeBounds {
  readonly minMs: number;
  readonly maxMs: number;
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
  const [median, p95] = [quantileOf(times, total, 0.5), quantileOf(times, total, 0.95)];
  return {
    meanMs: Math.round(times.sumMs / total),
    medianMs: median.estimateMs,
    p95Ms: p95.estimateMs,
    medianBounds: median.bounds,
    p95Bounds: p95.bounds,
  };
}

/**
 * Bounds and estimates a quantile from a histogram; `share` is 0.5 for the median.
 *
 * The bounds are those of the quantile's bucket, narrowed by the longest time and the sum. The
 * estimate is their geometric mean. No bucket spans more than a factor of 6, so it is wrong by less
 * than a factor of 2.5. In the first bucket it is the upper bound, and in the last one 2 hours.
 */
function quantileOf({ counts, maxMs, sumMs }: TimeCounter, total: number, share: number) {
  const rank = Math.ceil(total * share);
  let before = 0;
  const bucket = counts.findIndex((count) => {
    before += count;
    return before >= rank;
  });
  const bucketStartMs = (TIME_BUCKETS_S[bucket - 1] ?? 0) * 1_000;
  const bucketEndMs = (TIME_BUCKETS_S[bucket] ?? Infinity) * 1_000;
  const most = Math.min(bucketEndMs, maxMs);
  // Even if all later times were the longest one, the first `rank` times must make up the rest of
  // the sum.
  const leastBySum = (sumMs - (total - rank) * maxMs) / rank;
  const least = Math.min(most, Math.max(bucketStartMs, leastBySum));
  const bounds = { minMs: Math.floor(least), maxMs: Math.ceil(most) };
  if (bucketEndMs === Infinity) return { bounds, estimateMs: bucketStartMs };
  return { bounds, estimateMs: Math.round(bucket === 0 ? most : Math.sqrt(least * most)) };
}

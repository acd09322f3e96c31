import type { TimeCounts } from "../task/records/statistics.ts";
import type { MetricName } from "./names.ts";

/** One series: the values of the metric's labels in their order, and the measured value. */
export interface Series {
  readonly labels: readonly string[];
  readonly value: number | TimeCounts;
}

/** The current state of a metric. */
export interface Measured {
  readonly name: MetricName;
  readonly series: Iterable<Series>;
}

/** A metric without labels. */
export function single(name: MetricName, value: Series["value"]): Measured {
  return { name, series: [{ labels: [], value }] };
}

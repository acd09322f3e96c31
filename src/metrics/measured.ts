/**
 * The form in which measured values pass from the collectors to the Prometheus and OpenTelemetry
 * exporters. A metric has one series for each combination of label values.
 */
import type { TimeCounts } from "../task/records/statistics.ts";
import type { MetricName } from "./names.ts";

/**
 * One series, such as `{ labels: ["mail"], value: 3 }`. The label values are in the order in which
 * `METRICS` names the labels. The value of a histogram is its `TimeCounts`.
 */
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

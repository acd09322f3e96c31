/**
 * Prometheus' text format, version 0.0.4:
 * https://prometheus.io/docs/instrumenting/exposition_formats
 */
import { TIME_BUCKETS_S, type TimeCounts } from "../task/records/statistics.ts";
import type { Measured } from "./measured.ts";
import { METRICS, type MetricSpec } from "./names.ts";

/** The content type of the format. */
export const CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** All series of one metric with its type and meaning; empty if there are none. */
export function metricText({ name, series }: Measured): string {
  const { type, help, labels }: MetricSpec = METRICS[name];
  const lines: string[] = [];
  for (const { labels: values, value } of series) {
    const pairs = values.map((text, index) => `${labels[index]}="${escaped(text)}"`);
    if (typeof value === "number") lines.push(`${name}${inBraces(pairs)} ${value}`);
    else lines.push(...histogramLines(name, pairs, value));
  }
  if (lines.length === 0) return "";
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join("\n")}\n`;
}

function histogramLines(name: string, pairs: readonly string[], times: TimeCounts): string[] {
  let count = 0;
  const buckets = times.counts.map((each, bucket) => {
    count += each;
    const end = TIME_BUCKETS_S[bucket] ?? "+Inf";
    return `${name}_bucket${inBraces([...pairs, `le="${end}"`])} ${count}`;
  });
  const labels = inBraces(pairs);
  return [
    ...buckets,
    `${name}_sum${labels} ${times.sumMs / 1_000}`,
    `${name}_count${labels} ${count}`,
  ];
}

function inBraces(pairs: readonly string[]): string {
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`;
}

function escaped(text: string): string {
  return text.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}

/**
 * Generates etask's alert rules as a YAML file for Prometheus. `ALERTS` defines the rules, and
 * `alertRules` formats them. A `warning` needs attention, and a `critical` alert should wake
 * somebody. Each has a summary of the problem and a remedy.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";
import { UNALERTED } from "../diagnosis/codes.ts";
import type { MetricName } from "./names.ts";

/** One alert rule. */
export interface Alert {
  readonly name: string;
  /** The condition in PromQL. */
  readonly when: string;
  /** How long the condition has to hold. */
  readonly lasting: string;
  readonly severity: "critical" | "warning";
  readonly summary: string;
  readonly remedy: string;
}

/**
 * These two helpers take the maximum of a store-wide gauge. Only the process of the leading Beat
 * reports such gauges, but after an election two processes may do so for a moment.
 */
const maxByQueue = (name: MetricName): string => `max by (queue) (${name})`;
const maxOverall = (name: MetricName): string => `max(${name})`;
/** PromQL for a counter's increase in the last 10 minutes. `where` is a label selector. */
const lately = (name: MetricName, where = ""): string => `increase(${name}${where}[10m])`;

const ALL_FAILED = `sum by (task) (${lately("etask_attempts_total", '{outcome="failed"}')})`;
/** Failures whose error has `noAlert`, which must not trigger an alert. */
const ROUTINE = `sum by (task) (${lately("etask_routine_failures_total")})`;
/** The failures that count: all but the routine ones. */
const FAILED = `(${ALL_FAILED} - ${ROUTINE})`;
const ENDED = `sum by (task) (${lately("etask_attempts_total", '{outcome=~"succeeded|failed"}')})`;
const STORE_CALLS: MetricName = "etask_store_call_seconds";
const LEADING: MetricName = "etask_beat_leading";

const FINDINGS: MetricName = "etask_findings";

/**
 * The alert for the findings of one severity. etask reports a finding only after the problem has
 * lasted a while, so the alert just waits for a second sample. `UNALERTED` is the finding that
 * there are no workers, which is normal when they are scaled to zero.
 */
const findingsAlert = (level: string) => ({
  when: `max by (code, queue) (${FINDINGS}{severity="${level}",code!="${UNALERTED}"}) > 0`,
  lasting: "15s",
  summary: "etask reports {{ $labels.code }}{{ with $labels.queue }} in queue {{ . }}{{ end }}.",
  remedy: "See the cause and the remedy on the dashboard's overview, or run: etask doctor",
});

/** All alerts, most frequent causes of incidents first. */
export const ALERTS: readonly Alert[] = [
  { name: "EtaskError", severity: "critical", ...findingsAlert("error") },
  { name: "EtaskWarning", severity: "warning", ...findingsAlert("warning") },
  {
    name: "EtaskNoBeat",
    when: `absent(${LEADING} == 1)`,
    lasting: "2m",
    severity: "critical",
    summary: "No process scraped by Prometheus is the Beat leader.",
    remedy:
      "Delayed tasks, schedules and retries will not start, and queue metrics are missing. " +
      "Check the processes, then start a Beat: etask beat --http 0.0.0.0:9464",
  },
  {
    name: "EtaskStoreAway",
    when: `sum(increase(${STORE_CALLS}_count{ok="false"}[2m])) > 5`,
    lasting: "1m",
    severity: "critical",
    summary: "Store calls are failing.",
    remedy: "No data is lost, but tasks make no progress. Check the store: etask doctor",
  },
  {
    name: "EtaskQueueWithoutWorker",
    when:
      `${maxByQueue("etask_queue_waiting")} > 0 and ${maxByQueue("etask_queue_workers")} == 0 ` +
      `unless ${maxByQueue("etask_queue_paused_seconds")} > 0 ` +
      `unless ${maxByQueue("etask_queue_only_paused")} > 0`,
    lasting: "2m",
    severity: "critical",
    summary: "Tasks are waiting in queue {{ $labels.queue }}, but no worker serves it.",
    remedy: "Start the program that has its worker. To see which kind it needs: etask doctor",
  },
  {
    name: "EtaskStoreNearlyFull",
    when:
      `${maxOverall("etask_store_used_bytes")} / ${maxOverall("etask_store_quota_bytes")} > 0.7 ` +
      `or ${maxOverall("etask_store_accepting")} == 0`,
    lasting: "1m",
    severity: "critical",
    summary: "The store is nearly full; it refuses new tasks, or soon will.",
    remedy: "See what uses the space: etask doctor",
  },
  {
    name: "EtaskQueueBehind",
    when:
      `${maxByQueue("etask_queue_oldest_seconds")} > 600 ` +
      `unless ${maxByQueue("etask_queue_paused_seconds")} > 0`,
    lasting: "5m",
    severity: "warning",
    summary:
      "The oldest task in queue {{ $labels.queue }} has been waiting for {{ humanizeDuration " +
      "$value }}.",
    remedy: "Find the cause: etask tasks list --queue {{ $labels.queue }}, then etask tasks why ID",
  },
  {
    name: "EtaskFailing",
    when: `${FAILED} > 10 and ${FAILED} / ${ENDED} > 0.05`,
    lasting: "5m",
    severity: "warning",
    summary:
      "{{ $labels.task }} is failing permanently: {{ humanize $value }} tasks in 10 minutes.",
    remedy: "See the errors: etask tasks failed --name {{ $labels.task }}",
  },
  {
    name: "EtaskWorkersLost",
    when: `sum(${lately("etask_lease_lost_total")}) + sum(${lately("etask_tasks_rescued_total")}) > 0`,
    lasting: "0m",
    severity: "warning",
    summary: "Workers or agents died or lost their connection to the store.",
    remedy:
      "Their tasks continue on other workers. Check for killed processes and their memory usage.",
  },
  {
    name: "EtaskStoreSlow",
    when: `histogram_quantile(0.95, sum by (le) (rate(${STORE_CALLS}_bucket{call="commit"}[5m]))) > 1`,
    lasting: "10m",
    severity: "warning",
    summary: "The 95th percentile of commit latency is {{ humanizeDuration $value }}.",
    remedy: "Check the store's disk and network: etask doctor",
  },
  {
    name: "EtaskPausedLong",
    when: `${maxByQueue("etask_queue_paused_seconds")} > 86400`,
    lasting: "0m",
    severity: "warning",
    summary: "Queue {{ $labels.queue }} has been paused for more than a day.",
    remedy: "Check who paused it and why, then resume it: etask queues resume {{ $labels.queue }}",
  },
  {
    name: "EtaskTypePausedLong",
    when: "max by (task) (etask_type_paused_seconds) > 86400",
    lasting: "0m",
    severity: "warning",
    summary: "Task type {{ $labels.task }} has been paused for more than a day.",
    remedy: "Check who paused it and why, then resume it: etask types resume {{ $labels.task }}",
  },
];

const MATCHER = /\w+(?:=~|!~|!=|=)"(?:[^"\\]|\\.)*"/.source;
const MATCHERS = new RegExp(`^${MATCHER}(?:,${MATCHER})*$`);

/**
 * The rules as a file for Prometheus. `match` selects one of several installations, as in
 * `namespace="shop"`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when it is not a list of PromQL matchers.
 */
export function alertRules(match?: string): string {
  if (match !== undefined && !MATCHERS.test(match)) {
    throw new InvalidOptionsError(
      `match must be PromQL label matchers, such as namespace="shop"; got ${shown(match)}.`,
    );
  }
  // Adds `match` to the label selector of every etask metric in an expression.
  const matched = (expression: string) =>
    match === undefined
      ? expression
      : expression.replace(
          /\b(etask_\w+)(?:\{([^}]*)\})?/g,
          (_all, name, own) => `${name}{${own ? `${own},` : ""}${match}}`,
        );
  // A JSON string is also a valid YAML string.
  const rules = ALERTS.map(
    ({ name, when, lasting, severity, summary, remedy }) => `      - alert: ${name}
        expr: ${JSON.stringify(matched(when))}
        for: ${lasting}
        labels:
          severity: ${severity}
        annotations:
          summary: ${JSON.stringify(summary)}
          description: ${JSON.stringify(remedy)}
`,
  );
  return `groups:\n  - name: etask\n    rules:\n${rules.join("")}`;
}

/**
 * A dashboard for Grafana in its import format:
 * https://grafana.com/docs/grafana/latest/dashboards/build-dashboards/view-dashboard-json-model/
 */
import type { MetricName } from "./names.ts";

type Unit = "short" | "s" | "bytes" | "percentunit" | "reqps";

/** One expression of a panel, and the legend of its series. */
type Line = readonly [expr: string, legend: string];

interface Panel {
  readonly title: string;
  /** How to read the panel. */
  readonly help: string;
  readonly unit: Unit;
  readonly lines: readonly Line[];
  readonly logarithmic?: true;
  readonly stacked?: true;
}

/**
 * PromQL for the rate of a per-process counter, summed by the labels `by`. `where` adds label
 * matchers, and starts with a comma.
 */
const rate = (name: MetricName, by: string, where = ""): string =>
  `sum by (${by}) (rate(${name}{job=~"$job"${where}}[$__rate_interval]))`;
/** Selects the task and queue chosen in the dashboard's variables. */
const CHOSEN = ',queue=~"$queue",task=~"$task"';
/**
 * PromQL for a store-wide gauge. It takes the maximum, because two processes may report the gauge
 * for a moment while the leading Beat changes.
 */
const store = (name: MetricName, by = ""): string =>
  by === "" ? `max(${name}{job=~"$job"})` : `max by (${by}) (${name}{job=~"$job",queue=~"$queue"})`;
/** PromQL for a store-wide gauge with one series for each limit. */
const perLimit = (name: MetricName): string => `max by (limit) (${name}{job=~"$job"})`;
const quantile = (share: number, name: MetricName, by: string, where: string): string =>
  `histogram_quantile(${share}, sum by (${by}) ` +
  `(rate(${name}_bucket{job=~"$job"${where}}[$__rate_interval])))`;

const WAIT: MetricName = "etask_task_wait_seconds";
const RUN: MetricName = "etask_attempt_duration_seconds";
const CALL: MetricName = "etask_store_call_seconds";

/** Two panels per row, each twelve columns wide. */
const PANELS: readonly Panel[] = [
  {
    title: "Attempts by outcome",
    help: "retry and timeout are followed by another attempt; failed is permanent.",
    unit: "reqps",
    stacked: true,
    lines: [[rate("etask_attempts_total", "outcome", CHOSEN), "{{outcome}}"]],
  },
  {
    title: "Permanent failure rate",
    help: "By task type; 0 is good.",
    unit: "percentunit",
    lines: [
      [
        `${rate("etask_attempts_total", "task", `${CHOSEN},outcome="failed"`)} / ` +
          rate("etask_attempts_total", "task", `${CHOSEN},outcome=~"succeeded|failed"`),
        "{{task}}",
      ],
    ],
  },
  {
    title: "Wait time",
    help:
      "Wait of the tasks that started, and of the oldest task still waiting. A stalled queue " +
      "shows only in the latter.",
    unit: "s",
    logarithmic: true,
    lines: [
      ...[0.5, 0.95, 0.99].map(
        (share): Line => [quantile(share, WAIT, "le", CHOSEN), `p${share * 100} of started tasks`],
      ),
      [`max(${store("etask_queue_oldest_seconds", "queue")})`, "oldest waiting"],
    ],
  },
  {
    title: "Attempt duration (p95)",
    help: "By task type.",
    unit: "s",
    logarithmic: true,
    lines: [[quantile(0.95, RUN, "le, task", CHOSEN), "{{task}}"]],
  },
  {
    title: "Waiting tasks",
    help: "By queue. Tasks that are due later count as scheduled.",
    unit: "short",
    lines: [
      [store("etask_queue_waiting", "queue"), "{{queue}}"],
      [store("etask_tasks_scheduled"), "scheduled"],
    ],
  },
  {
    title: "Worker slots",
    help: "If all slots are busy and tasks are waiting, add workers.",
    unit: "short",
    lines: [
      [store("etask_queue_slots", "queue"), "{{queue}}: slots"],
      [store("etask_queue_running", "queue"), "{{queue}}: running"],
    ],
  },
  {
    title: "Limits",
    help:
      "Waiting tasks that have a limit, and permits in use. If few permits are in use, the " +
      "bottleneck is elsewhere.",
    unit: "short",
    lines: [
      [perLimit("etask_limit_waiting"), "{{limit}}: waiting"],
      [perLimit("etask_limit_used"), "{{limit}}: in use"],
    ],
  },
  {
    title: "Tasks enqueued",
    help: "joined: a task with that id or key already existed.",
    unit: "reqps",
    lines: [[rate("etask_tasks_enqueued_total", "task, how", CHOSEN), "{{task}} {{how}}"]],
  },
  {
    title: "Lost workers",
    help:
      "Their tasks continued on other workers. If a lost worker comes back, its writes are " +
      "refused.",
    unit: "short",
    lines: [
      ["etask_tasks_rescued_total", "tasks rescued"] as const,
      ["etask_lease_lost_total", "leases lost"] as const,
      ["etask_stale_writes_total", "writes refused"] as const,
      ["etask_zombies_total", "zombie handlers"] as const,
    ].map(
      ([name, legend]): Line => [
        `sum(increase(${name satisfies MetricName}{job=~"$job"}[$__rate_interval]))`,
        legend,
      ],
    ),
  },
  {
    title: "Store latency (p95)",
    help: "A commit is on disk when it is acknowledged.",
    unit: "s",
    lines: [[quantile(0.95, CALL, "le, call", ""), "{{call}}"]],
  },
  {
    title: "Store size",
    help: "New tasks are refused before the limit is reached.",
    unit: "bytes",
    lines: [
      [store("etask_store_used_bytes"), "used"],
      [store("etask_store_quota_bytes"), "limit"],
    ],
  },
  {
    title: "Schedule lateness (p95)",
    help: "Time from when a run was due until its task was enqueued.",
    unit: "s",
    lines: [[quantile(0.95, "etask_schedule_lateness_seconds", "le", ""), "late"]],
  },
  {
    title: "Failed tasks (dead letters)",
    help: "Kept until retried, removed or expired. List them: etask tasks failed",
    unit: "short",
    lines: [[store("etask_queue_failed_kept", "queue"), "{{queue}}"]],
  },
];

const DATASOURCE = { type: "prometheus", uid: "$datasource" };
const HEIGHT = 8;
const WIDTH = 12;

/** The dashboard as JSON, with variables for data source, job, queue and task. */
export function grafanaDashboard(): object {
  return {
    title: "etask",
    uid: "etask",
    tags: ["etask"],
    schemaVersion: 39,
    editable: true,
    refresh: "30s",
    time: { from: "now-3h", to: "now" },
    templating: {
      list: [
        { name: "datasource", type: "datasource", query: "prometheus", label: "Data source" },
        variable("job", "etask_worker_slots", "job"),
        variable("queue", "etask_queue_waiting", "queue"),
        variable("task", "etask_attempts_total", "task"),
      ],
    },
    panels: PANELS.map(panelOf),
  };
}

function variable(name: string, metric: MetricName, label: string): object {
  const query = `label_values(${metric}, ${label})`;
  return {
    name,
    label: `${name.charAt(0).toUpperCase()}${name.slice(1)}`,
    type: "query",
    datasource: DATASOURCE,
    query: { query, refId: name },
    definition: query,
    // 2 makes Grafana reload the variable's values whenever the time range changes.
    refresh: 2,
    multi: true,
    includeAll: true,
    allValue: ".*",
    sort: 1,
    current: { text: "All", value: "$__all" },
  };
}

function panelOf({ title, help, unit, lines, ...look }: Panel, index: number): object {
  return {
    id: index + 1,
    title,
    description: help,
    type: "timeseries",
    datasource: DATASOURCE,
    gridPos: { h: HEIGHT, w: WIDTH, x: (index % 2) * WIDTH, y: Math.floor(index / 2) * HEIGHT },
    fieldConfig: {
      defaults: {
        unit,
        // A logarithmic scale has no 0.
        ...(look.logarithmic ? undefined : { min: 0 }),
        custom: {
          fillOpacity: 10,
          stacking: { mode: look.stacked ? "normal" : "none" },
          scaleDistribution: look.logarithmic ? { type: "log", log: 10 } : { type: "linear" },
        },
      },
      overrides: [],
    },
    options: {
      legend: { displayMode: "list", placement: "bottom", showLegend: true },
      tooltip: { mode: "multi", sort: "desc" },
    },
    targets: lines.map(([expr, legendFormat], line) => ({
      // Grafana names the queries of a panel A, B, C and so on.
      refId: String.fromCharCode(65 + line),
      datasource: DATASOURCE,
      expr,
      legendFormat,
    })),
  };
}

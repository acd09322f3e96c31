/** What the package gives to Prometheus and Grafana, judged by Prometheus' own tool. */
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, test } from "vitest";
import { findPrometheus } from "../../../scripts/prometheus.mjs";
import { createApp } from "../../../src/app/app.ts";
import { ALERTS, alertRules } from "../../../src/metrics/alerts.ts";
import { grafanaDashboard } from "../../../src/metrics/grafana.ts";
import { createMetrics, METRICS } from "../../../src/metrics/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { HANG_MS } from "../../support/hang.ts";

const run = promisify(execFile);
let promtool = "promtool";

beforeAll(async () => {
  promtool = join(await findPrometheus(), "promtool");
});

/** Each series by its values, one a minute, as promtool writes them: `0+1x30` grows by 1. */
type World = Readonly<Record<string, string>>;

/** For each alert what has to bring it about within 30 minutes, and what must not. */
const CASES: Readonly<Record<string, readonly [fires: World, quiet: World]>> = {
  EtaskError: [
    {
      'etask_findings{code="store-read-only",severity="error",instance="a"}': "1x30",
      'etask_findings{code="store-read-only",severity="error",instance="b"}': "1x30",
    },
    { 'etask_findings{code="failed",severity="warning"}': "1x30" },
  ],
  EtaskWarning: [
    { 'etask_findings{code="retry-later",severity="warning",queue="q"}': "1x30" },
    { 'etask_findings{code="workers-missing",severity="warning"}': "1x30" },
  ],
  EtaskNoBeat: [{ etask_beat_leading: "0x30" }, { etask_beat_leading: "1x30" }],
  EtaskStoreAway: [
    { 'etask_store_call_seconds_count{call="get",ok="false"}': "0+10x30" },
    { 'etask_store_call_seconds_count{call="get",ok="true"}': "0+1000x30" },
  ],
  EtaskQueueWithoutWorker: [
    { 'etask_queue_waiting{queue="q"}': "3x30", 'etask_queue_workers{queue="q"}': "0x30" },
    {
      'etask_queue_waiting{queue="q"}': "3x30",
      'etask_queue_workers{queue="q"}': "0x30",
      'etask_queue_paused_seconds{queue="q"}': "60+60x30",
      'etask_queue_waiting{queue="r"}': "3x30",
      'etask_queue_workers{queue="r"}': "0x30",
      'etask_queue_only_paused{queue="r"}': "1x30",
    },
  ],
  EtaskStoreNearlyFull: [
    { etask_store_used_bytes: "80x30", etask_store_quota_bytes: "100x30" },
    {
      etask_store_used_bytes: "50x30",
      etask_store_quota_bytes: "100x30",
      etask_store_accepting: "1x30",
    },
  ],
  EtaskQueueBehind: [
    { 'etask_queue_oldest_seconds{queue="q"}': "300+60x30" },
    {
      'etask_queue_oldest_seconds{queue="q"}': "300+60x30",
      'etask_queue_paused_seconds{queue="q"}': "1+60x30",
    },
  ],
  EtaskFailing: [
    {
      'etask_attempts_total{task="t",outcome="failed"}': "0+2x30",
      'etask_routine_failures_total{task="t"}': "0x30",
      'etask_attempts_total{task="t",outcome="succeeded"}': "0+10x30",
      'etask_attempts_total{task="t",outcome="retry"}': "0+1000x30",
    },
    {
      'etask_attempts_total{task="card",outcome="failed"}': "0+20x30",
      'etask_routine_failures_total{task="card"}': "0+20x30",
      'etask_attempts_total{task="t",outcome="failed"}': "0+2x30",
      'etask_routine_failures_total{task="t"}': "0x30",
      'etask_attempts_total{task="t",outcome="succeeded"}': "0+1000x30",
    },
  ],
  EtaskWorkersLost: [
    {
      'etask_lease_lost_total{who="worker"}': "0x30",
      'etask_tasks_rescued_total{state="pending"}': "0x25 1x5",
    },
    {
      'etask_lease_lost_total{who="worker"}': "3x30",
      'etask_tasks_rescued_total{state="pending"}': "1x30",
    },
  ],
  EtaskStoreSlow: [
    {
      'etask_store_call_seconds_bucket{call="commit",le="1"}': "0x30",
      'etask_store_call_seconds_bucket{call="commit",le="2.5"}': "0+60x30",
      'etask_store_call_seconds_bucket{call="commit",le="+Inf"}': "0+60x30",
    },
    {
      'etask_store_call_seconds_bucket{call="commit",le="0.1"}': "0+60x30",
      'etask_store_call_seconds_bucket{call="commit",le="+Inf"}': "0+60x30",
    },
  ],
  EtaskPausedLong: [
    { 'etask_queue_paused_seconds{queue="q"}': "86000+60x30" },
    { 'etask_queue_paused_seconds{queue="q"}': "0+60x30" },
  ],
  EtaskTypePausedLong: [
    { 'etask_type_paused_seconds{task="t"}': "86000+60x30" },
    { 'etask_type_paused_seconds{task="t"}': "0+60x30" },
  ],
};

/** Runs promtool on files that are gone afterwards; resolves to what it said. */
async function tool(args: readonly string[], files: Readonly<Record<string, string>>) {
  const folder = await mkdtemp(join(tmpdir(), "etask-promtool-"));
  try {
    for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text);
    const { stdout, stderr } = await run(promtool, args, { cwd: folder, timeout: HANG_MS });
    return stdout + stderr;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

test("alerts: each one fires when it should, and not when all is well", async () => {
  expect(Object.keys(CASES).toSorted()).toEqual(ALERTS.map(({ name }) => name).toSorted());
  const tests = Object.entries(CASES).flatMap(([alert, [fires, quiet]]) =>
    [fires, quiet].map((world) => ({
      name: `${alert}, ${world === fires ? "fires" : "quiet"}`,
      interval: "1m",
      input_series: Object.entries(world).map(([series, values]) => ({ series, values })),
      promql_expr_test: [
        {
          expr: `count(ALERTS{alertname="${alert}",alertstate="firing"})`,
          eval_time: "30m",
          exp_samples: world === fires ? [{ labels: "{}", value: 1 }] : [],
        },
      ],
    })),
  );
  const files = {
    "etask.yml": alertRules(),
    // JSON is YAML, too.
    "tests.yml": JSON.stringify({ rule_files: ["etask.yml"], evaluation_interval: "1m", tests }),
  };
  expect(await tool(["check", "rules", "etask.yml"], files)).toContain(
    `${ALERTS.length} rules found`,
  );
  expect(await tool(["test", "rules", "tests.yml"], files)).toContain("SUCCESS");
});

test("alerts: one of several installations can be meant", async () => {
  const match = 'namespace="shop",cluster=~"a|b"';
  const files = { "etask.yml": alertRules(match) };
  expect(await tool(["check", "rules", "etask.yml"], files)).toContain("rules found");
  const expressions = alertRules(match).match(/expr: .*/g) ?? [];
  for (const each of expressions)
    expect(each.match(/etask_/g)).toHaveLength(each.split("shop").length - 1);
  expect(() => alertRules("shop")).toThrow("match must be PromQL label matchers");
});

test("grafana: every expression can be asked, and every metric in it exists", async () => {
  const { panels } = grafanaDashboard() as { panels: { targets: { expr: string }[] }[] };
  const expressions = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
  const rules = expressions.map((expr, index) => ({
    record: `panel:${index}`,
    expr: expr.replaceAll("$__rate_interval", "1m"),
  }));
  const files = { "panels.yml": JSON.stringify({ groups: [{ name: "panels", rules }] }) };
  expect(await tool(["check", "rules", "panels.yml"], files)).toContain(
    `${rules.length} rules found`,
  );
  const used = [...expressions, ...ALERTS.map(({ when }) => when)].flatMap(
    (expr) => expr.match(/etask_\w+/g) ?? [],
  );
  expect(used.length).toBeGreaterThan(30);
  const known = Object.keys(METRICS);
  expect(used.filter((name) => !known.includes(name.replace(/_(bucket|count)$/, "")))).toEqual([]);
});

test("metrics: promtool has nothing to say about what a worker tells", async () => {
  const hello = defineTask({ name: "hello", run: () => "world" });
  await using app = await createApp({ store: "memory:", tasks: [hello] });
  using metrics = createMetrics(app);
  await app.createWorker().start();
  await (await hello.delay()).result();
  const text = await metrics.text();
  const checked = run(promtool, ["check", "metrics"], { timeout: HANG_MS });
  checked.child.stdin?.end(text);
  expect(await checked).toEqual({ stdout: "", stderr: "" });
});

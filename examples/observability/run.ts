/**
 * `node examples/observability/run.ts [--store URL]`: a small system, monitored
 * by Prometheus.
 *
 * Two workers run tasks, a separate Beat reports on the queues, Prometheus scrapes all of them.
 * Then both workers die; the Beat still answers, and the alert fires. The run ends after half a
 * minute, with code 1 if something was not seen.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { createApp } from "etask";
import { startEtask } from "./programs.ts";
import { type Prometheus, startPrometheus } from "./prometheus.ts";
import { notify, resize } from "./tasks.ts";

const APP = "examples/observability/tasks.ts";
const RUN_MS_MAX = 120_000;
const QUEUE = '{queue="default"}';

/** The columns and their Prometheus queries. */
const COLUMNS: readonly (readonly [title: string, expression: string])[] = [
  ["done/s", 'sum(rate(etask_attempts_total{outcome="succeeded"}[5s]))'],
  ["failed", 'sum(etask_attempts_total{outcome="failed"})'],
  ["waiting", `max(etask_queue_waiting${QUEUE})`],
  ["wait 95 %", "histogram_quantile(0.95, sum by (le) (rate(etask_task_wait_seconds_bucket[5s])))"],
  ["workers", `max(etask_queue_workers${QUEUE})`],
  ["alerts", 'count(ALERTS{alertname="EtaskQueueWithoutWorker"})'],
];

/** Prints the numbers once a second until `done` returns true for them. */
async function watch(
  prometheus: Prometheus,
  done: (numbers: Readonly<Record<string, number>>) => boolean,
): Promise<void> {
  for (;;) {
    const row = await Promise.all(COLUMNS.map(([, expression]) => prometheus.ask(expression)));
    // Prometheus starts to scrape after some seconds.
    if (row.some((value) => value !== undefined)) {
      console.log(row.map((value) => text(value).padStart(10)).join(""));
    }
    if (done(Object.fromEntries(COLUMNS.map(([title], index) => [title, row[index] ?? 0])))) return;
    await sleep(1_000);
  }
}

function text(value: number | undefined): string {
  return value === undefined || Number.isNaN(value) ? "–" : String(Math.round(value * 100) / 100);
}

async function run(store: string, folder: string): Promise<void> {
  // For the other processes. Everybody can read a command line, and the URL may have a password.
  process.env.ETASK_STORE = store;
  await using _app = await createApp({ store, tasks: [resize, notify], beat: false });
  await using beat = await startEtask("beat");
  const work = ["worker", "--app", APP, "--no-beat", "--lease-ttl", "5s"];
  const startWorker = () => startEtask(...work);
  await using one = await startWorker();
  await using two = await startWorker();
  const targets = [beat, one, two].map(({ url }) => url);
  await using prometheus = await startPrometheus(folder, targets);
  console.log(`Prometheus scrapes ${targets.join(", ")}; its page is at ${prometheus.url}`);
  console.log(COLUMNS.map(([title]) => title.padStart(10)).join(""));
  const producing = new AbortController();
  const produced = (async () => {
    for (let n = 0; !producing.signal.aborted; n += 10) {
      const inputs = Array.from({ length: 10 }, (_, index) => n + index);
      await Promise.all([resize.delayMany(inputs), notify.delayMany(inputs)]);
      await sleep(200);
    }
  })();
  await watch(prometheus, (seen) => (seen["done/s"] ?? 0) > 10 && (seen.failed ?? 0) > 0);
  console.log("Both workers are killed (kill -9). The Beat still answers, and Prometheus sees it:");
  await Promise.all([one.end("KILL"), two.end("KILL")]);
  await watch(prometheus, (seen) => seen.workers === 0 && (seen.alerts ?? 0) > 0);
  producing.abort();
  await produced;
  console.log(
    "EtaskQueueWithoutWorker would wake somebody in 2 minutes. A new worker comes first:",
  );
  await using _three = await startWorker();
  await watch(prometheus, (seen) => seen.workers === 1 && seen.alerts === 0);
  console.log("all was seen");
}

const { values } = parseArgs({ options: { store: { type: "string" } } });
const folder = await mkdtemp(join(tmpdir(), "etask-observability-"));
setTimeout(() => {
  console.error(`The run was not done after ${RUN_MS_MAX / 1_000} s.`);
  process.exit(1);
}, RUN_MS_MAX).unref();
try {
  const store = values.store ?? (process.env.ETASK_STORE || `embedded:${join(folder, "store")}`);
  await run(store, folder);
} finally {
  await rm(folder, { recursive: true, force: true });
}

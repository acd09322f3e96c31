import { readFile } from "node:fs/promises";
import { hostname } from "node:os";
import { expect, test } from "vitest";
import { createMetrics, METRICS } from "../../../src/metrics/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { OBSTACLE_CODES } from "../../../src/task/records/process-records.ts";
import { HangingStore } from "../../support/hanging-store.ts";
import { holdStore } from "../../support/held-store.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const LABELS = /\{\w+="(?:[^"\\\n]|\\[\\"n])*"(?:,\w+="(?:[^"\\\n]|\\[\\"n])*")*\}/.source;
const LINE = new RegExp(`^(?:# (?:HELP|TYPE) \\w+ .+|\\w+(?:${LABELS})? [\\d.e+-]+)$`);

/** The lines of a metric, without their comments. */
function linesOf(text: string, name: string): string[] {
  return text
    .split("\n")
    .filter((line) => line.startsWith(`${name}{`) || line.startsWith(`${name} `));
}

async function leadingWorld(world: World) {
  const failing = defineTask({
    name: "failing",
    queue: "mail",
    run: () => {
      throw new Error("no relay");
    },
  });
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([failing, task]);
  const metrics = createMetrics(app, { clock: world.clock });
  await app.createWorker({ concurrency: 2, queues: ["mail", "default"] }).start();
  // The Beat is elected.
  await world.clock.advance(20_000);
  return { app, metrics, failing, held: task, calls };
}

test("metrics: attempts by their outcome, known tasks from 0 on, and what waits in each queue", async () => {
  await using world = createWorld();
  const { app, metrics, failing, held, calls } = await leadingWorld(world);
  using _counting = metrics;
  expect(linesOf(await metrics.text(), "etask_attempts_total")).toEqual([
    'etask_attempts_total{queue="mail",task="failing",outcome="succeeded"} 0',
    'etask_attempts_total{queue="mail",task="failing",outcome="failed"} 0',
    'etask_attempts_total{queue="default",task="held",outcome="succeeded"} 0',
    'etask_attempts_total{queue="default",task="held",outcome="failed"} 0',
  ]);
  const handle = await failing.delay();
  await world.drive(handle.result().catch(() => {}));
  await held.delayMany([1, 2, 3, 4]);
  await world.until(() => calls.length === 2);
  await app.queues.pause("other");
  await world.clock.advance(60_000);
  const text = await metrics.text();
  const value = (line: string) => text.split("\n").find((each) => each.startsWith(`${line} `));
  for (const line of [
    'etask_attempts_total{queue="mail",task="failing",outcome="failed"} 1',
    'etask_attempt_duration_seconds_bucket{queue="mail",task="failing",le="+Inf"} 1',
    'etask_tasks_enqueued_total{queue="default",task="held",how="created"} 4',
    'etask_queue_waiting{queue="default"} 2',
    'etask_queue_running{queue="default"} 2',
    'etask_queue_slots{queue="mail"} 2',
    'etask_queue_failed_kept{queue="mail"} 1',
    `etask_worker_info{name="${hostname()}"} 1`,
    'etask_findings{code="failed",severity="warning",queue="mail"} 1',
    "etask_worker_slots 2",
    "etask_worker_busy 2",
    "etask_beat_leading 1",
    "etask_store_accepting 1",
  ]) {
    expect(value(line.slice(0, line.lastIndexOf(" ")))).toBe(line);
  }
  expect(value('etask_queue_oldest_seconds{queue="default"}')).toMatch(/ 6\d(\.\d+)?$/);
  expect(value('etask_queue_paused_seconds{queue="other"}')).toMatch(/ 6\d(\.\d+)?$/);
  for (const { end } of calls) end.resolve(0);
});

test("metrics: workers that leave a place free while a task waits are counted by why", async () => {
  await using world = createWorld();
  const { app, metrics, failing } = await leadingWorld(world);
  using _counting = metrics;
  await app.queues.pause("mail");
  await failing.delay();
  await world.clock.advance(30_000);
  const lines = linesOf(await metrics.text(), "etask_workers_held_back");
  expect(lines).toContain('etask_workers_held_back{reason="paused"} 1');
  expect(lines.filter((line) => line.endsWith(" 0"))).toHaveLength(OBSTACLE_CODES.length - 1);
});

test("metrics: each line is of a metric that is documented, and each metric is there once", async () => {
  await using world = createWorld();
  const { metrics, failing } = await leadingWorld(world);
  using _counting = metrics;
  await world.drive((await failing.delay()).result().catch(() => {}));
  const text = await metrics.text();
  const names = text.split("\n").flatMap((line) => /^# TYPE (\S+)/.exec(line)?.[1] ?? []);
  expect(names.length).toBeGreaterThan(15);
  expect(names.filter((name) => !(name in METRICS))).toEqual([]);
  expect(new Set(names).size).toBe(names.length);
  expect(text.endsWith("\n")).toBe(true);
  expect(
    text
      .trimEnd()
      .split("\n")
      .filter((line) => !LINE.test(line)),
  ).toEqual([]);
  const buckets = linesOf(text, "etask_attempt_duration_seconds_bucket")
    .filter((line) => line.includes('task="failing"'))
    .map((line) => Number(line.split(" ").at(-1)));
  expect(buckets).toEqual(buckets.toSorted((a, b) => a - b));
  expect(buckets.at(-1)).toBe(1);
});

test("metrics: whoever asks all the time costs no more reads, and a store that is away is no error", async () => {
  await using world = createWorld();
  const held = holdStore(TroubledStore);
  const app = await world.app([], { decorate: held.decorate });
  using metrics = createMetrics(app, { clock: world.clock });
  await metrics.text();
  const reads = held.store.reads.length;
  for (let n = 0; n < 10; n += 1) {
    await metrics.text();
    await world.clock.advance(100);
  }
  expect(held.store.reads.length).toBe(reads);
  await world.clock.advance(10_000);
  await metrics.text();
  expect(held.store.reads.length).toBeGreaterThan(reads);
  expect(() => createMetrics(app, { port: 1 } as never)).toThrow("no option");
});

test("metrics: a store that does not answer keeps nobody waiting", async () => {
  await using world = createWorld();
  const held = holdStore(HangingStore);
  const app = await world.app([], { decorate: held.decorate, beat: false });
  using metrics = createMetrics(app, { clock: world.clock });
  held.store.hangs = true;
  const text = metrics.text();
  await world.clock.advance(2_000);
  expect(await text).toContain("etask_worker_slots 0");
  expect(await text).not.toContain("etask_beat_leading");
});

test("metrics: docs/telemetry.md explains every metric, and no other", async () => {
  const page = await readFile(new URL("../../../docs/telemetry.md", import.meta.url), "utf8");
  const explained = Array.from(page.matchAll(/^\| `(etask_\w+)` \| (\w+) \|/gm), (row) =>
    row.slice(1),
  );
  const known = Object.entries(METRICS).map(([name, { type }]) => [name, type]);
  expect(explained.toSorted()).toEqual(known.toSorted());
});

test("metrics: each limit tells how many wait for it and have its permits; of many, the rest as one", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const limited = task.derive({ name: "limited", limit: { running: 2 } });
  const many = Array.from({ length: 120 }, (_, at) =>
    defineTask({ name: `t${String(at).padStart(3, "0")}`, limit: { running: 1 }, run: () => {} }),
  );
  const app = await world.app([limited, ...many]);
  using metrics = createMetrics(app, { clock: world.clock });
  await app.createWorker({ concurrency: 5 }).start();
  await limited.delayMany([1, 2, 3, 4, 5]);
  await world.until(() => calls.length === 2);
  await world.clock.advance(20_000);
  const text = await metrics.text();
  const waiting = linesOf(text, "etask_limit_waiting");
  expect(waiting).toHaveLength(101);
  expect(waiting[0]).toBe('etask_limit_waiting{limit="limited"} 3');
  expect(waiting.at(-1)).toBe('etask_limit_waiting{limit="_other"} 0');
  expect(linesOf(text, "etask_limit_used")[0]).toBe('etask_limit_used{limit="limited"} 2');
  for (const { end } of calls) end.resolve(0);
});

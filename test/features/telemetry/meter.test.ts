import { hostname } from "node:os";
import { PrometheusSerializer } from "@opentelemetry/exporter-prometheus";
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from "@opentelemetry/sdk-metrics";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { createMetrics } from "../../../src/metrics/index.ts";
import { otel } from "../../../src/otel/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { LEADER_KEY } from "../../../src/task/keys/keyspace.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { createWorld } from "../../support/world.ts";

/** What Prometheus would be told by OpenTelemetry's own exporter. */
function openMeter() {
  const exporter = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE);
  const reader = new PeriodicExportingMetricReader({ exporter, exportIntervalMillis: 3_600_000 });
  const meterProvider = new MeterProvider({ readers: [reader] });
  const serializer = new PrometheusSerializer(undefined, false, undefined, true, true);
  const text = async () => {
    await reader.forceFlush();
    const last = exporter.getMetrics().at(-1);
    return last ? serializer.serialize(last) : "";
  };
  const exported = async () => {
    const all = exporter.getMetrics();
    return all.map((each) => serializer.serialize(each)).join("");
  };
  return { meterProvider, text, exported, [Symbol.asyncDispose]: () => meterProvider.shutdown() };
}

/** Names with their types, and each series without its value. */
function seriesOf(text: string): { types: string[]; series: string[] } {
  const lines = text.split("\n");
  const types = lines.filter((line) => line.startsWith("# TYPE "));
  const series = lines.filter((line) => /^\w/.test(line)).map((line) => line.replace(/ \S+$/, ""));
  return { types: types.toSorted(), series: series.toSorted() };
}

test("meter: Prometheus gets the same series as from etask/metrics", async () => {
  await using meter = openMeter();
  const hello = defineTask({ name: "hello", run: () => "world" });
  await using world = createWorld();
  const app = await world.app([hello], { telemetry: otel({ meterProvider: meter.meterProvider }) });
  using metrics = createMetrics(app, { clock: world.clock });
  await world.drive(app.createWorker().start());
  await world.drive((await hello.delay()).result());
  await world.clock.advance("5s");
  expect(await metrics.text()).toContain("etask_beat_leading 1");
  const ours = seriesOf(await metrics.text());
  const theirs = seriesOf(await meter.text());
  // They leave out histograms without values, which we begin at 0.
  const counted = (name: string) => theirs.types.some((type) => type.includes(` ${name} `));
  const nameOf = (line: string) => line.replace(/^# TYPE /, "").replace(/[{ ].*$/, "");
  expect(theirs.types).toEqual(ours.types.filter((type) => counted(nameOf(type))));
  expect(theirs.types.length).toBeGreaterThan(15);
  expect(theirs.series).toEqual(
    ours.series.filter((line) => counted(nameOf(line).replace(/_(bucket|sum|count)$/, ""))),
  );
});

test("meter: two apps of a process are not counted twice, and the second one takes over", async () => {
  await using meter = openMeter();
  const { meterProvider } = meter;
  const open = (name: string) => {
    const task = defineTask({ name, run: () => 1 });
    const store = createMemoryStorage().open();
    return createApp({ store, tasks: [task], telemetry: otel({ meterProvider }), logger: false });
  };
  const first = await open("one");
  await using second = await open("two");
  await second.tasks.enqueue("two");
  const line = 'etask_tasks_enqueued_total{queue="default",task="two",how="created"}';
  expect(await meter.text()).toContain(`${line} 1\n`);
  await first.close();
  // What was counted is exported before the app has ended.
  expect(await meter.exported()).toContain(`${line} 1\n`);
  await second.tasks.enqueue("two");
  await second.tasks.enqueue("two");
  expect(await meter.text()).toMatch(/etask_tasks_enqueued_total\{.*"two".*\} [23]\n/);
});

test("meter: a process stops reporting the store when another one leads, or its app closes", async () => {
  await using meter = openMeter();
  await using world = createWorld();
  const app = await world.app([], { telemetry: otel({ meterProvider: meter.meterProvider }) });
  await app.tasks.enqueue("waits");
  const beat = app.createBeat();
  beat.start();
  const told = async (name: string) =>
    new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)$`, "m").exec(await meter.text())?.[1];
  await world.clock.advance("5s");
  expect(await told("etask_queue_waiting")).toBe("1");
  await world.drive(beat.stop());
  // Another process, in a container with the same host name and process id.
  const leader = { id: "other", host: hostname(), pid: process.pid, at: world.clock.now() };
  await world.store.commit([{ guards: [], writes: [put(LEADER_KEY, encodeRecord(leader))] }]);
  await world.clock.advance("5s");
  expect(await told("etask_beat_leading")).toBe("0");
  // 0 would say that the queue is empty, and the store full.
  expect(await told("etask_queue_waiting")).toBe("NaN");
  expect(await told("etask_store_accepting")).toBe("NaN");
  await world.drive(app.close());
  expect(await told("etask_worker_slots")).toBe("0");
  expect(await told("etask_tasks_enqueued_total")).toBe("1");
});

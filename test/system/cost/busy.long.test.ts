import { beforeAll, expect, test } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { busyHour, INPUT_BYTES, LOOKS } from "./busy-hour.ts";

type Hour = Awaited<ReturnType<typeof busyHour>>;

const N = 100;
/** Delayed and limited tasks that only the larger store has. */
const FURTHER_TASKS = 2 * 9 * N;

let few: Hour;
let many: Hour;

beforeAll(async () => {
  few = await busyHour(N);
  many = await busyHour(10 * N);
}, 4 * HANG_MS);

test("busy hour: workers, Beat, log and alerts transfer less than 1 GB a day", () => {
  for (const { workers } of [few, many]) {
    expect(24 * workers.bytes, workers.table).toBeLessThan(1e9);
  }
});

test("busy hour: ten times the stored tasks cost them little more", () => {
  const tables = `${many.workers.table}\ninstead of\n${few.workers.table}`;
  expect(many.workers.bytes, tables).toBeLessThan(1.5 * few.workers.bytes);
});

// They read the keys of every line, and the inputs of only a fixed number of tasks.
test("busy hour: a read of the metrics and the dashboard keeps its bound per stored task", () => {
  expect(many.metrics).toContain(`etask_tasks_scheduled ${10 * N}\n`);
  const bytesPerTask = (many.observer.bytes - few.observer.bytes) / LOOKS / FURTHER_TASKS;
  expect(bytesPerTask, many.observer.table).toBeLessThan(0.15 * INPUT_BYTES);
});

test("busy hour: history is compacted although no leader lasts", () => {
  for (const { historyMs } of [few, many]) expect(historyMs).toBeLessThanOrEqual(7 * 60_000);
});

test("busy hour: new tasks start within seconds, also during the deploy and the crash", () => {
  for (const { waits } of [few, many]) {
    expect(waits.mail).toHaveLength(3_600);
    expect(Math.max(...waits.mail)).toBeLessThan(3_000);
    expect(waits.mail.filter((ms) => ms > 100).length).toBeLessThanOrEqual(20);
  }
});

test("busy hour: the tasks of the killed worker run again within its lease and 2 s", () => {
  for (const { waits } of [few, many]) {
    expect(waits.slow.length).toBeGreaterThan(10);
    expect(Math.max(...waits.slow)).toBeLessThanOrEqual(17_000);
  }
});

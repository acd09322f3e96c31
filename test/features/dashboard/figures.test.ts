/** The figures that the dashboard shows: ranges of percentiles, counts of lists, and durations. */
import { expect, test } from "vitest";
import { rangeInOneUnit } from "../../../src/base/time/duration.ts";
import { createClient } from "../../../src/client/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { WorkCounter } from "../../../src/task/read/work-summary.ts";
import { Statistics } from "../../../src/task/records/statistics.ts";
import { createVirtualClock } from "../../../src/testing/virtual-clock.ts";
import { tabCounts } from "../../../web/tab-counts.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { serveDashboard } from "./support.ts";

function statisticsOf(times: readonly number[]) {
  const statistics = new Statistics();
  for (const ranMs of times) statistics.note({ queue: "q", name: "t", ranMs }, "succeeded");
  return statistics.kinds;
}

test("figures: the true percentiles lie within their bounds, also in records without a maximum", () => {
  const values = [0, 3, 5, 6, 200, 250, 20_000, 20_001, 45_000, 7_200_000, 90_000_000];
  for (const usual of values) {
    for (const rare of values) {
      for (const rareCount of [0, 1, 2, 10, 11]) {
        const times = Array.from({ length: 21 }, (_, n) => (n < rareCount ? rare : usual));
        const sorted = times.toSorted((a, b) => a - b);
        const kinds = statisticsOf(times);
        const old = kinds.map((kind) => {
          const { sumMs, counts } = kind.ran;
          return { ...kind, ran: { sumMs, counts } };
        });
        for (const each of [kinds, old]) {
          const { run } = new WorkCounter().add(each).summary;
          const median = [run?.medianBounds?.minMs, sorted[10], run?.medianBounds?.maxMs];
          const p95 = [run?.p95Bounds?.minMs, sorted[19], run?.p95Bounds?.maxMs];
          for (const three of [median, p95])
            expect(three.toSorted((a = 0, b = 0) => a - b)).toEqual(three);
        }
      }
    }
  }
});

test("figures: bounds are no wider than the bucket, the longest time and the sum allow", () => {
  const runOf = (times: number[]) => new WorkCounter().add(statisticsOf(times)).summary.run;
  expect(runOf([200, 200, 200])?.medianBounds).toEqual({ minMs: 200, maxMs: 200 });
  expect(runOf([20_000, 20_000, 20_000, 60_000])).toMatchObject({
    meanMs: 30_000,
    medianBounds: { minMs: 10_000, maxMs: 30_000 },
  });
});

test("figures: a range is rounded outwards", () => {
  expect(rangeInOneUnit(100, 250)).toEqual([100, 250, "ms"]);
  expect(rangeInOneUnit(20_900, 21_100)).toEqual([20, 22, "s"]);
  expect(rangeInOneUnit(300_000, 1_369_000)).toEqual([5, 23, "m"]);
});

test("figures: without the index, counts are bounded, and include unlisted queues", async () => {
  const send = defineTask({ name: "send", run: () => {} });
  const store = createMemoryStorage().open();
  await useThirdLayout(store);
  await using served = await serveDashboard([send], {}, { store });
  const client = createClient({ url: served.url });
  await send.delayMany(new Array(400).fill(undefined), { in: "2h" });
  await send.delay(undefined, { in: "121m", queue: "rare" });
  await send.delayMany(new Array(400).fill(undefined), { in: "122m" });
  await send.delay();
  const few = await client.get("queues", {});
  expect(few.rows.map(({ queue }) => queue)).toEqual(["default"]);
  expect(tabCounts(few.rows, few.total)).toEqual({
    waiting: "1",
    scheduled: "801",
    running: "0",
    failed: "0",
  });
  await send.delayMany(new Array(400).fill(undefined), { in: "123m" });
  const many = await client.get("queues", {});
  expect(tabCounts(many.rows, many.total).scheduled).toMatch(/^1,0\d\d\+$/);
});

test("figures: a row has the duration of its last attempt, with a workflow's sleep", async () => {
  const clock = createVirtualClock();
  const flaky = defineTask({
    name: "flaky",
    retry: { attempts: 2, backoff: "constant", delay: "10s" },
    run: async (_: unknown, ctx) => {
      await clock.sleep(200);
      if (ctx.attempt === 1) throw new Error("again");
    },
  });
  const nap = defineTask({ name: "nap", run: (_: unknown, ctx) => ctx.sleep("nap", "20s") });
  const store = createMemoryStorage({ clock }).open();
  await using served = await serveDashboard([flaky, nap], {}, { store, clock });
  const client = createClient({ url: served.url });
  const rows = async () => (await client.get("tasks", { tab: "all" })).rows;
  await served.app.createWorker({ drain: 0, awake: 0 }).start();
  await flaky.delay(undefined, { id: "flaky" });
  await nap.delay(undefined, { id: "nap" });
  await clock.advance(5_000);
  const [pausing, sleeping] = await rows();
  expect([pausing?.activeSince, pausing?.durationMs]).toEqual([undefined, undefined]);
  expect(sleeping).toMatchObject({ asleep: true, activeSince: sleeping?.startedAt ?? "" });
  await clock.advance(30_000);
  const [retried, slept] = await rows();
  expect(retried?.durationMs).toBe(200);
  expect(slept?.durationMs).toSatisfy((ms: number) => ms >= 20_000 && ms < 22_000);
});

import { expect, test } from "vitest";
import { createClient } from "../../../src/client/index.ts";
import { openMemoryStore } from "../../../src/store/memory/index.ts";
import { HOUR_MS, hourStatKey, minuteStatKey } from "../../../src/task/keys/stat-keys.ts";
import { readStatisticsStart } from "../../../src/task/read/read-statistics.ts";
import { readTaskStats } from "../../../src/task/read/work-series.ts";
import { finerMinutes, minutesIn, plottedPoints } from "../../../web/plotted-points.ts";
import { writeRelease, writeWork } from "../../support/past-work.ts";
import { serveDashboard } from "./support.ts";

const NOW = Date.parse("2030-01-31T12:01:30Z");
const ago = (hours: number) => NOW - hours * HOUR_MS;

test("stats: each attempt counts once, whether or not its hour was added up", async () => {
  await using store = await openMemoryStore();
  for (let hours = 2; hours <= 720; hours += 1) await writeWork(store, hourStatKey(ago(hours)));
  for (const hours of [2, 1, 1 / 60]) await writeWork(store, minuteStatKey(ago(hours), "a"));
  const month = await readTaskStats(store, NOW, { since: "30d" });
  expect(month.periods.map(({ succeeded }) => succeeded)).toEqual(new Array(721).fill(1));
  expect(month).toMatchObject({ everyMs: HOUR_MS, until: new Date("2030-01-31T12:01Z") });
  const recent = await readTaskStats(store, NOW, { since: "3h", queue: "files" });
  expect(recent.periods).toHaveLength(180);
  expect(recent.total).toMatchObject({ succeeded: 0, failed: 3, wait: undefined });
});

test("stats: a range has only its own work and releases", async () => {
  await using store = await openMemoryStore();
  for (const hours of [12, 13, 36, 37, 60, 61]) {
    await writeWork(store, hourStatKey(ago(hours)), hours * 10);
    await writeRelease(store, `v${hours}`, ago(hours));
  }
  const range = { since: "2030-01-29", until: "2030-01-31", every: "1d", name: "send" };
  const { periods, releases } = await readTaskStats(store, NOW, range);
  expect(periods).toMatchObject([
    { at: new Date("2030-01-29"), succeeded: 2, failed: 0, run: { meanMs: 485 } },
    { at: new Date("2030-01-30"), succeeded: 2, failed: 0, run: { meanMs: 245 } },
  ]);
  expect(releases.map(({ release }) => release)).toEqual(["v60", "v37", "v36", "v13"]);
});

test("stats: they begin with the first minute, or else with the first hour", async () => {
  await using store = await openMemoryStore();
  await writeRelease(store, "v1", ago(9));
  expect(await readStatisticsStart(store, NOW)).toBeUndefined();
  await writeWork(store, minuteStatKey(ago(1.5), "a"));
  await writeWork(store, hourStatKey(ago(1.5)));
  expect(await readStatisticsStart(store, NOW)).toBe(Date.parse("2030-01-31T10:31Z"));
  await writeWork(store, hourStatKey(ago(5)));
  expect(await readStatisticsStart(store, NOW)).toBe(Date.parse("2030-01-31T07:00Z"));
});

test("stats: a young store's charts begin with its data, and an old one's show idle time", async () => {
  const chartOf = async (keys: readonly string[], minutes: number) => {
    await using served = await serveDashboard([], {}, { beat: false });
    for (const key of keys) await writeWork(served.app.store, key);
    const series = await createClient({ url: served.url }).get("stats", { minutes });
    return { series, points: plottedPoints(series) };
  };
  const recent = minuteStatKey(Date.now() - HOUR_MS / 6, "a");
  const young = await chartOf([recent], 60);
  expect(young.series.points).toHaveLength(60);
  expect(young.points[0]).toMatchObject({ at: young.series.firstAt, succeeded: 1 });
  const old = await chartOf([recent, hourStatKey(Date.now() - 50 * HOUR_MS)], 60);
  expect(old.points).toHaveLength(60);
  const { series, points } = await chartOf([recent], 24 * 60);
  expect(points).toHaveLength(2);
  expect([series, young.series, old.series].map(finerMinutes)).toEqual([180, undefined, undefined]);
  // The rate of the first hour is that of the minutes in which the store existed.
  const sinceMs = Date.parse(series.now) - Date.parse(series.firstAt ?? "");
  const busy = points.filter(({ succeeded }) => succeeded > 0);
  expect(busy.map((point) => minutesIn(point, series) <= sinceMs / 60_000)).toEqual([true]);
});

test("stats: HTTP serves a week, and refuses what is not kept", async () => {
  await using served = await serveDashboard();
  await writeWork(served.app.store, hourStatKey(Date.now() - 100 * HOUR_MS));
  const client = createClient({ url: served.url });
  expect(await client.call("tasks.stats", { since: "7d" })).toMatchObject({ total: { failed: 1 } });
  const { points } = await client.get("stats", { minutes: 7 * 24 * 60, name: "send" });
  expect(points.filter(({ run }) => run)).toMatchObject([{ meanRun: 0.4, meanWait: 0.02 }]);
  for (const [options, message] of [
    [{ since: "31d" }, /^since must be at most 30d ago/],
    [{ until: "31d" }, /^until must be at most 30d ago/],
    [{ since: "1h", until: "2h" }, /^since must be earlier than until/],
    [{ since: "1d", every: "5m" }, /^every must be a multiple of 1h/],
    [{ every: 0 }, /^every must/],
    [{ queue: "" }, /^queue must/],
    [{ name: ["send"] }, /^name must/],
  ] as const) {
    await expect(client.call("tasks.stats", options)).rejects.toThrow(message);
  }
});

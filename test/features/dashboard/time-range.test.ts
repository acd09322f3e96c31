import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createClient } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { HOUR_MS, hourStatKey, minuteStatKey } from "../../../src/task/keys/stat-keys.ts";
import { writeWork } from "../../support/past-work.ts";
import { serveFailures } from "./past-failures.ts";
import { serveDashboard } from "./support.ts";

const NIGHT = { since: "10h", until: "2h" };

test("time range: errors, their tasks and their retry select the same failures", async () => {
  await using served = await serveFailures();
  const client = createClient({ url: served.url });
  const counts = async (query: object) =>
    (await client.get("errors", query)).groups.map(({ message, count }) => [message, count]);
  expect(await counts({})).toEqual([
    ["late", 1],
    ["full", 4],
  ]);
  expect(await counts({ sort: "size" })).toEqual([
    ["full", 4],
    ["late", 1],
  ]);
  expect(await counts(NIGHT)).toEqual([["full", 2]]);
  const group = (await client.get("errors", NIGHT)).groups[0]?.key ?? "";
  for (const query of [{}, { group, limit: 2 }]) {
    const { rows } = await client.get("tasks", { tab: "failed", ...NIGHT, ...query });
    expect(rows.map(({ id }) => id).sort()).toEqual(["night-1", "night-2"]);
  }
  const retry = { action: "retryGroup", group, ...NIGHT } as const;
  expect(await client.act({ ...retry, text: "late" })).toMatchObject({ done: 0 });
  expect((await client.act(retry)).ids.toSorted()).toEqual(["night-1", "night-2"]);
});

test.each(["retry", "remove"] as const)("time range: %s spares later failures", async (action) => {
  await using served = await serveFailures();
  const client = createClient({ url: served.url });
  const act = { action, filter: { tab: "failed", ...NIGHT } } as const;
  expect(await client.act({ ...act, dryRun: true })).toMatchObject({ done: 2 });
  expect(await client.act(act)).toMatchObject({ done: 2 });
  const { rows } = await client.get("tasks", { tab: "failed" });
  expect(rows.map(({ id }) => id).sort()).toEqual(["late", "old", "slow"]);
});

test("time range: task types are compared with the period before", async () => {
  const now = Math.floor(Date.now() / HOUR_MS) * HOUR_MS;
  const ago = (hours: number) => now - hours * HOUR_MS;
  await using served = await serveDashboard([defineTask({ name: "idle", run: () => {} })]);
  const { store } = served.app;
  await writeWork(store, hourStatKey(ago(30)), 100);
  await writeWork(store, hourStatKey(ago(10)), 300);
  await writeWork(store, minuteStatKey(systemClock.now() - 1.5 * HOUR_MS, "a"), 600);
  await writeWork(store, minuteStatKey(systemClock.now() - 0.5 * HOUR_MS, "a"), 900);
  const client = createClient({ url: served.url });
  const send = async (query: object) =>
    (await client.get("kinds", query)).rows.find(({ name }) => name === "send");
  expect(await send({})).toMatchObject({ meanRun: 0.9, before: { meanRun: 0.6 } });
  expect(await send({ since: "24h" })).toMatchObject({ succeeded: 3, before: { meanRun: 0.1 } });
  expect(await send({ since: "1970-01-02" })).toMatchObject({ succeeded: 4 });
  expect(await send({ until: "20h" })).toMatchObject({ succeeded: 1 });
  expect(await send({ until: "400d" })).toBeUndefined();
  const [since, until, beforeSince, recordedSince] = [12, 8, 16, 30].map((hours) =>
    new Date(ago(hours)).toISOString(),
  );
  const { period, rows } = await client.get("kinds", { since, until });
  expect(period).toEqual({ since, until, beforeSince, recordedSince });
  expect(rows.map(({ succeeded, before }) => [succeeded, before])).toEqual([
    [0, undefined],
    [0, undefined],
    [1, undefined],
  ]);
});

test("time range: bad values are refused by name", async () => {
  await using served = await serveDashboard();
  const client = createClient({ url: served.url });
  for (const [range, message] of [
    [{ since: "yesterday" }, /^since must be a duration before now.*"yesterday"/],
    [{ until: "soon" }, /^until must be/],
    [{ since: "1h", until: "2h" }, /^since must not be later than until/],
  ] as const) {
    for (const view of ["errors", "kinds", "tasks"] as const) {
      await expect(client.get(view, range)).rejects.toThrow(message);
    }
    const retry = client.act({ action: "retryGroup", group: "g", ...range });
    await expect(retry).rejects.toThrow(message);
  }
  await expect(client.get("errors", { sort: "big" as "size" })).rejects.toThrow(/^sort must be/);
});

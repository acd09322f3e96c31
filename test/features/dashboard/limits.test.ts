import { expect, test } from "vitest";
import { createClient } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { serveDashboard } from "./support.ts";

test("dashboard: limits are shown and changed, as they are and as they were", async () => {
  const report = defineTask<string>({
    name: "report",
    limit: { key: (of) => of, running: 2 },
    run: () => {},
  });
  await using served = await serveDashboard([report]);
  const client = createClient({ url: served.url });
  await report.delayMany(["acme", "acme", "globex"]);
  const { rows, revision } = await client.get("limits");
  expect(rows).toMatchObject([{ limit: "report", kind: "running", count: 2, waiting: 3 }]);
  const set = { action: "setLimit", limit: "report", key: "acme" } as const;
  expect(await client.act({ ...set, number: { running: 5 } })).toMatchObject({
    ids: ["report for acme"],
  });
  const pause = { action: "pauseLimit", limit: "report", for: "1h", reason: "429" } as const;
  await client.act(pause);
  const { limit } = await client.get("limit", { name: "report" });
  expect(limit).toMatchObject({
    paused: [{ reason: "429", until: expect.any(String) }],
    perKey: [
      { key: "acme", count: 5, waiting: 2 },
      { key: "globex", count: 2, waiting: 1 },
    ],
  });
  const before = await client.get("limit", { name: "report", at: revision });
  expect(before.limit).toMatchObject({ paused: [], keys: {} });
  await client.act({ ...set, number: { running: null } });
  const seen = { action: "resumeLimit", limit: "report", revision: limit.revision } as const;
  await expect(client.act(seen)).rejects.toMatchObject({ code: "CHANGED_SINCE" });
  await client.act({ action: "resumeLimit", limit: "report" });
  expect((await client.get("limits")).rows).toMatchObject([{ paused: [], keys: {} }]);
  await expect(client.get("limit", { name: "none" })).rejects.toMatchObject({ status: 404 });
  await expect(client.act({ ...pause, limit: "none" })).rejects.toMatchObject({ status: 404 });
});

test("dashboard: any key of a limit is found, also beyond the busiest and if it is idle", async () => {
  const limit = { key: (of: string) => of, running: 2 };
  const report = defineTask<string>({ name: "report", limit, run: () => {} });
  const plain = defineTask({ name: "plain", limit: { running: 2 }, run: () => {} });
  await using served = await serveDashboard([report, plain]);
  const client = createClient({ url: served.url });
  const busy = Array.from({ length: 100 }, (_, n) => `c${n}`);
  await report.delayMany([...busy, ...busy, "Zoë & Co", "Zoë & Co 2", "Zoë & Co 2"]);
  const find = async (key?: string) => {
    const { perKey } = (await client.get("limit", { name: "report", key })).limit;
    return perKey.map(({ key, count, waiting }) => [key, count, waiting]);
  };
  expect((await find()).flat()).not.toContain("Zoë & Co");
  expect(await find("Zoë & Co")).toEqual([
    ["Zoë & Co", 2, 1],
    ["Zoë & Co 2", 2, 2],
  ]);
  expect(await find("idle")).toEqual([["idle", 2, 0]]);
  expect(await client.call("limits.get", { name: "report", key: "c99" })).toMatchObject({
    perKey: [{ key: "c99", waiting: 2 }],
    moreKeys: false,
  });
  await expect(served.app.limits.get("plain", { key: "a" })).rejects.toThrow("has no key a");
});

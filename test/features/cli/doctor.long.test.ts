import { expect, test } from "vitest";
import { put } from "../../../src/store/part.ts";
import { ALL_UNINDEXED } from "../../../src/task/processes/index-fill.ts";
import { encodeLayout } from "../../../src/task/records/meta.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { useSecondLayout, useThirdLayout } from "../../support/first-layout.ts";
import { jsonLines, makeSandbox } from "./command.ts";

test("doctor: a new store is sound, and the code is 0", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async () => {});
  const { code, stdout, stderr } = await sandbox.etask("doctor");
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  const [first, ...lines] = stdout.split("\n");
  expect(first).toBe(`store ${sandbox.store}`);
  expect(lines.filter((line) => /^\w/.test(line)).map((line) => line.slice(0, 16))).toEqual([
    "ok       disk   ",
    "ok       store  ",
    "ok       schema ",
    "warning  workers",
    "warning  beat   ",
    "ok       queues ",
    "ok       kinds  ",
    "ok       running",
    "ok       schedul",
    "ok       clocks ",
    "ok       records",
  ]);
  expect(stdout).toMatch(/a conditional write takes \d+\.\d ms, a read \d+\.\d ms/);
});

test("doctor: advises the newest layout until the store has it", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(({ store }) => useSecondLayout(store));
  expect((await sandbox.etask("doctor")).stdout).toMatch(
    /idempotency keys.*\s+etask store upgrade/,
  );
  await sandbox.etask("store", "upgrade");
  expect((await sandbox.etask("doctor")).stdout).not.toContain("store upgrade");
});

test("doctor: tells a store of layout 3 of the index once it is large", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(({ store }) => useThirdLayout(store));
  expect((await sandbox.etask("doctor")).stdout).not.toContain("store upgrade");
  const items = Array.from({ length: 1_001 }, (_, input) => ({ input }));
  await sandbox.within(({ tasks }) => tasks.enqueueMany("x", items, { in: "1d" }));
  expect((await sandbox.etask("doctor")).stdout).toMatch(/layout 4, lists.*\s+etask store upgrade/);
});

test("doctor: reports an interrupted upgrade, and no key of the index", async () => {
  await using sandbox = await makeSandbox();
  const problems = async () =>
    jsonLines((await sandbox.etask("doctor", "--json")).stdout).filter(
      ({ level, check }) => level !== "ok" && check !== "beat" && check !== "workers",
    );
  await sandbox.within(async ({ store, tasks }) => {
    await (await tasks.enqueue("x", undefined)).cancel();
    const meta = encodeLayout(4, { createdAt: 0, unindexed: `${ALL_UNINDEXED}0` });
    await store.commit([{ guards: [], writes: [put("meta", meta)] }]);
  });
  expect(await problems()).toMatchObject([
    { level: "warning", code: "upgrade-incomplete", command: "etask store upgrade --dry-run" },
  ]);
  await sandbox.etask("store", "upgrade");
  expect(await problems()).toEqual([]);
});

test("doctor: an error that needs somebody is code 1, each finding says what to do", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async (app) => {
    await app.tasks.enqueue("x", undefined, { queue: "mail" });
    await app.store.commit([
      { guards: [], writes: [put("task/broken#spec", Buffer.from("not JSON"))] },
    ]);
  });
  const { code, stdout } = await sandbox.etask("doctor", "--json");
  expect(code).toBe(1);
  const findings = jsonLines(stdout);
  expect(findings.filter(({ level }) => level !== "ok")).toMatchObject([
    {
      ...{ level: "error", check: "queues" },
      advice: "Start a worker: etask worker --app FILE --queue mail",
      message: expect.stringMatching(/^1 x task is waiting for a worker that serves queue mail, /),
    },
    {
      ...{ level: "warning", check: "workers", message: "no worker is running" },
      advice: "Start a worker: etask worker --app FILE",
    },
    {
      ...{
        level: "warning",
        check: "beat",
        message: expect.stringContaining("no Beat is running"),
      },
      advice: "Start a worker, or run: etask beat",
    },
    { level: "error", check: "stranded", message: expect.stringMatching(/^1 task .*: broken$/) },
    {
      ...{ level: "warning", check: "records" },
      headline: "damaged or not written by etask: task/broken#spec (The record is not valid JSON.)",
    },
  ]);
  // What it wrote to see whether it can is gone.
  const left = await sandbox.within((app) => app.store.range({ start: "probe/", end: "probe0" }));
  expect(left.entries).toEqual([]);
});

test("doctor: a layout that is newer is code 3 and a finding", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) =>
    app.store.commit([{ guards: [], writes: [put("meta", Buffer.from('{"v":1,"schema":99}'))] }]),
  );
  const { code, stdout, stderr } = await sandbox.etask("doctor", "--json");
  expect({ code, stderr }).toEqual({ code: 3, stderr: "" });
  expect(jsonLines(stdout).at(-1)).toMatchObject({
    level: "error",
    message: expect.stringContaining("layout version 99"),
  });
});

test("doctor: of an etcd it tells version, role, size and known hazards", async () => {
  await using server = await startEtcd({ line: "3.4" });
  await using sandbox = await makeSandbox(server.url);
  const { code, stdout } = await sandbox.etask("doctor", "--json");
  expect(code).toBe(0);
  const findings = jsonLines(stdout);
  expect(findings[0]).toMatchObject({
    level: "ok",
    check: "etcd",
    message: expect.stringMatching(/ runs 3\.4\.\d+, leader, .* in use, quota 2048\.0 MiB$/),
  });
  const hazards = findings.filter(({ check, level }) => check === "etcd" && level === "warning");
  expect(hazards.length).toBeGreaterThan(0);
  for (const { advice } of hazards) expect(advice).toMatch(/Upgrade/);
  expect(findings.find(({ check }) => check === "clocks")?.message).toMatch(/no clock skew/);

  await server.kill();
  const away = await sandbox.etask("doctor", "--json");
  expect({ code: away.code, stderr: away.stderr }).toEqual({ code: 3, stderr: "" });
  expect(jsonLines(away.stdout)).toMatchObject([{ level: "error", check: "store" }]);
});

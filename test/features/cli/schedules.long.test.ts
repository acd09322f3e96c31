import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { readSchedule } from "../../../src/schedule/change-schedule.ts";
import { APP, jsonLines, makeSandbox, type Sandbox } from "./command.ts";

const schedules = (sandbox: Sandbox, ...args: string[]) => sandbox.etask("schedules", ...args);

test("schedules: one is created, listed, shown, paused, resumed and removed", async () => {
  await using sandbox = await makeSandbox();
  const zone = ["--time-zone", "Europe/Berlin", "--dst-missing", "skip"];
  const made = await schedules(
    sandbox,
    ...["create", "nightly", "--task", "disk.scrub", "--cron", "0 3 1 1 *", ...zone],
    ...["--input", '{"node":"n7"}', "--jitter", "5m", "--header", "a=b", "--attempts", "3"],
    ...["--total-timeout", "2h"],
  );
  expect({ code: made.code, stderr: made.stderr }).toEqual({ code: 0, stderr: "" });
  expect(made.stdout).toContain("when        0 3 1 1 * Europe/Berlin\n");
  expect(made.stdout).toContain("dst         missing times skip, repeated times first\n");
  expect(made.stdout).toContain("total time  2h\n");
  expect(made.stdout).toMatch(/next run {4}20\d\d-01-01T02:00:00Z/);

  const list = await schedules(sandbox, "list");
  expect(list.stdout.split("\n")[0]).toMatch(
    /^NAME +TASK +WHEN +NEXT RUN +LAST RUN +STATE +FIRED$/,
  );
  expect(list.stdout).toMatch(
    /\nnightly +disk.scrub +0 3 1 1 \* Europe\/Berlin, jitter 5m +20\d\d-01-01T02/,
  );

  const paused = await schedules(
    sandbox,
    "pause",
    "nightly",
    "--reason",
    "new disks",
    "--by",
    "me",
  );
  expect(paused.stdout).toBe("nightly paused");
  const shown = await schedules(sandbox, "get", "nightly");
  expect(shown.stdout).toMatch(/\npaused +since \S+ by me: new disks\n/);
  const resumed = await schedules(sandbox, "resume", "nightly");
  expect(resumed.stdout).toMatch(/^nightly runs next at 20\d\d-01-01T02:00:00Z$/);
  expect((await schedules(sandbox, "remove", "nightly")).stdout).toBe("nightly removed");
  expect((await schedules(sandbox, "list")).stderr).toBe("No schedules.");
});

test("schedules: everything is said in JSON, and a schedule is replaced only when told to", async () => {
  await using sandbox = await makeSandbox();
  const create = ["create", "s", "--task", "t", "--json"];
  const [made] = jsonLines((await schedules(sandbox, ...create, "--every", "1h")).stdout);
  expect(made).toMatchObject({ name: "s", task: "t", every: 3_600_000, overlap: "skip", fired: 0 });
  const again = await schedules(sandbox, ...create, "--every", "2h");
  expect([again.code, again.stdout]).toEqual([1, ""]);
  expect(jsonLines(again.stderr)).toEqual([expect.objectContaining({ code: "SCHEDULE_EXISTS" })]);
  const replaced = await schedules(sandbox, ...create, "--every", "2h", "--replace");
  expect(jsonLines(replaced.stdout)[0]).toMatchObject({ every: 7_200_000 });
  const edited = await schedules(sandbox, "edit", "s", "--attempts", "3", "--json");
  expect(jsonLines(edited.stdout)[0]).toMatchObject({ every: 7_200_000, retry: { attempts: 3 } });
  const [triggered] = jsonLines((await schedules(sandbox, "trigger", "s", "--json")).stdout);
  expect(triggered?.id).toMatch(/^s@trigger-[0-9A-Z]{26}$/);
  const [listed] = jsonLines((await schedules(sandbox, "list", "--json")).stdout);
  expect(listed).toMatchObject({ runs: [{ id: triggered?.id, state: "pending" }], fired: 1 });
});

test("schedules preview: shows the runs of what exists and of what is thought of", async () => {
  await using sandbox = await makeSandbox();
  const zone = ["--time-zone", "Europe/Berlin", "--start", "2030-03-30T00:00Z"];
  const thought = await schedules(
    sandbox,
    "preview",
    "--cron",
    "30 2 * * *",
    ...zone,
    "--count",
    "3",
  );
  expect(thought.stdout.split("\n")).toEqual([
    "2030-03-30T01:30:00Z  Sat 30 Mar, 02:30:00 CET",
    "2030-03-31T01:30:00Z  Sun 31 Mar, 03:30:00 CEST",
    "2030-04-01T00:30:00Z  Mon 01 Apr, 02:30:00 CEST",
  ]);
  await sandbox.within((app) =>
    app.schedules.create("s", { task: "t", every: "1d", start: "2040-01-01T00:00:00Z" }),
  );
  const stored = await schedules(sandbox, "preview", "s", "--count", "2", "--json");
  expect(jsonLines(stored.stdout)).toEqual([
    { run: "2040-01-01T00:00:00.000Z" },
    { run: "2040-01-02T00:00:00.000Z" },
  ]);
});

test("schedules: a bad expression is code 2 and says where it is bad", async () => {
  await using sandbox = await makeSandbox();
  const bad = await schedules(sandbox, "create", "s", "--task", "t", "--cron", "0 25 * * *");
  expect(bad.code).toBe(2);
  expect(bad.stderr).toContain('the hour "25" at position 3');
  expect(bad.stderr).toContain("(INVALID_SCHEDULE)");
  const none = await schedules(sandbox, "preview");
  expect([none.code, none.stderr]).toEqual([2, expect.stringContaining("either a schedule name")]);
  const gone = await schedules(sandbox, "remove", "s", "--json");
  expect([gone.code, jsonLines(gone.stderr)[0]?.code]).toEqual([1, "SCHEDULE_NOT_FOUND"]);
  const input = ["--input", '["x"]', "--app", APP];
  const wrong = await schedules(
    sandbox,
    "create",
    "s",
    "--task",
    "math.sum",
    "--every",
    "1h",
    ...input,
  );
  expect([wrong.code, wrong.stderr]).toEqual([2, expect.stringContaining("(INVALID_INPUT)")]);
});

test("schedules: those that an app module declares are stored and run by its worker", async () => {
  await using sandbox = await makeSandbox();
  const etask = new URL("../../../dist/index.js", import.meta.url).href;
  const file = join(sandbox.directory, "declared.mjs");
  await writeFile(
    file,
    `import { defineSchedule, defineTask } from ${JSON.stringify(etask)};
     export const tick = defineTask({ name: "tick", run: () => 1 });
     export const often = defineSchedule({ name: "often", task: tick, every: "1s" });`,
  );
  const worker = sandbox.start("worker", "--app", file, "--log-level", "debug", "--json");
  await worker.line("stdout", (line) => line.includes("task finished") || line.includes("often@"));
  worker.signal("SIGTERM");
  await worker.ended;
  const shown = await schedules(sandbox, "get", "often", "--json");
  expect(jsonLines(shown.stdout)[0]).toMatchObject({ declared: { app: "default", version: 0 } });
});

test("schedules: one that has stopped is shown so, until it is removed", async () => {
  await using sandbox = await makeSandbox();
  const etask = new URL("../../../dist/index.js", import.meta.url).href;
  const startWith = async (name: string) => {
    const file = join(sandbox.directory, `${name}.mjs`);
    await writeFile(
      file,
      `import { defineSchedule, defineTask } from ${JSON.stringify(etask)};
       export const tick = defineTask({ name: "tick", run: () => 1 });
       export const often = defineSchedule({ name: "${name}", task: tick, every: "1s" });`,
    );
    return sandbox.start("worker", "--app", file, "--json");
  };
  const old = await startWith("old");
  const stored = () => sandbox.within((app) => readSchedule(app.checkedStore, "old"));
  await expect.poll(async () => (await stored())?.record.declared?.ran).toBe(1);
  old.signal("SIGTERM");
  await old.ended;
  const worker = await startWith("new");
  await worker.line("stdout", (line) => /has stopped.*etask schedules get old/.test(line));
  const list = await schedules(sandbox, "list");
  expect(list.stdout).toMatch(/^old .* stopped /m);
  expect(list.stdout + list.stderr).toMatch(/have stopped.*: etask schedules get old/);
  const shown = await schedules(sandbox, "get", "old");
  expect(shown.stdout).toMatch(/^stopped +no running worker declares it/m);
  expect(shown.stdout).not.toContain("next run");
  expect((await schedules(sandbox, "resume", "old")).stdout).toContain("old stays stopped");
  await schedules(sandbox, "remove", "old");
  const after = await schedules(sandbox, "list");
  expect(after.stdout + after.stderr).not.toContain("stopped");
});

test("schedules: none removes an end", async () => {
  await using sandbox = await makeSandbox();
  const times = ["--every", "1h", "--start", "2100-01-01T00:00Z", "--end", "2101-01-01T00:00Z"];
  await schedules(sandbox, "create", "hourly", "--task", "scrub", ...times);
  const edited = await schedules(sandbox, "edit", "hourly", "--end", "none");
  expect([edited.code, edited.stderr]).toEqual([0, ""]);
  expect(edited.stdout).toMatch(/^start +2100/m);
  expect(edited.stdout).not.toMatch(/^end /m);
});

import { expect, test } from "vitest";
import { z } from "zod";
import { defineTask } from "../../../src/task/define/task.ts";
import { createScheduleWorld } from "../../support/schedules.ts";
import { createWorld } from "../../support/world.ts";

const input = z.object({ node: z.string() });
const check = defineTask({ name: "check", queue: "disks", input, run: () => "fine" });
const single = defineTask({ name: "single", input, unique: ({ node }) => node, run: () => {} });
const NIGHTLY = {
  task: check,
  input: { node: "n7" },
  cron: "0 3 * * *",
  timeZone: "Asia/Shanghai",
  jitter: "5m",
  retry: { attempts: 2, delay: "1m" },
} as const;

test("edit: a new hour keeps every other field, and the pause", async () => {
  await using bundle = await createScheduleWorld([check]);
  const { schedules } = bundle.app;
  await schedules.create("nightly", NIGHTLY);
  const { revision, updatedAt, ...before } = await schedules.pause("nightly");
  const edited = await schedules.edit("nightly", { cron: "0 4 * * *", ifRevision: revision });
  expect(edited).toMatchObject({ ...before, cron: "0 4 * * *" });
  expect((await schedules.resume("nightly")).nextRun).toEqual(new Date("2030-01-01T20:00Z"));
});

test("edit: changes the input, options of the tasks, and the kind of rhythm", async () => {
  await using bundle = await createScheduleWorld([check]);
  const { schedules } = bundle.app;
  await schedules.create("nightly", NIGHTLY);
  const changes = {
    every: "1h",
    input: { node: "n8" },
    jitter: 0,
    retry: { attempts: 5 },
  } as const;
  expect(await schedules.edit("nightly", changes)).toMatchObject({
    every: 3_600_000,
    timeZone: undefined,
    input: { node: "n8" },
    jitter: 0,
    queue: "disks",
    retry: { attempts: 5, delayMs: 60_000 },
  });
});

test("edit: two edits at once both take effect", async () => {
  await using bundle = await createScheduleWorld([check]);
  const { schedules } = bundle.app;
  await schedules.create("s", NIGHTLY);
  await Promise.all([schedules.edit("s", { priority: 2 }), schedules.edit("s", { queue: "b" })]);
  expect(await schedules.get("s")).toMatchObject({ priority: 2, queue: "b" });
});

test.each([
  ["nightly", {}, "at least one field"],
  ["nightly", { task: "other" }, "task"],
  ["nightly", { input: { node: 7 } }, "input of check"],
  ["nightly", { expiresIn: "1m" }, "longer than jitter"],
  ["nightly", { every: "1h", cron: "@daily" }, "exactly one"],
  ["nightly", { timeZone: "CST" }, "CST"],
  ["nightly", { priority: 1, ifRevision: 1 }, "The schedule nightly"],
  ["single", { input: { node: "n8" } }, "would change too"],
  ["missing", { every: "1h" }, "missing"],
])("edit: of %s with %j is refused, and writes nothing", async (name, changes, says) => {
  await using bundle = await createScheduleWorld([check, single]);
  const { schedules } = bundle.app;
  await schedules.create("single", { task: single, input: { node: "n7" }, every: "1h" });
  await schedules.create("nightly", NIGHTLY);
  const before = await schedules.get(name);
  await expect(schedules.edit(name, changes as never)).rejects.toThrow(says);
  expect(await schedules.get(name)).toEqual(before);
});

test("edit: a process without the key changes the times, but not an encrypted input", async () => {
  await using world = createWorld();
  const codec = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes };
  const keyed = (await world.app([check], { codec, beat: false })).schedules;
  const keyless = (await world.app([], { beat: false })).schedules;
  await keyed.create("nightly", NIGHTLY);
  await keyless.edit("nightly", { cron: "0 4 * * *" });
  await expect(keyless.edit("nightly", { input: { node: "n8" } })).rejects.toMatchObject({
    code: "DECODE_FAILED",
    message: expect.stringContaining("--app"),
  });
  expect(await keyed.get("nightly")).toMatchObject({ cron: "0 4 * * *", input: { node: "n7" } });
  await keyed.edit("nightly", { input: { node: "n8" } });
  expect(await keyed.get("nightly")).toMatchObject({ input: { node: "n8" } });
  expect(await keyless.get("nightly")).toMatchObject({ input: "encrypted" });
});

test("edit: null removes a start or an end, and an ended schedule runs again", async () => {
  await using world = createWorld();
  const { schedules } = await world.app([check], { beat: false });
  const [start, end] = [new Date("2030-01-01T01:00Z"), new Date("2030-01-02T00:00Z")];
  await schedules.create("nightly", { ...NIGHTLY, start, end });
  expect(await schedules.edit("nightly", { start: null })).toMatchObject({ start: undefined, end });
  await world.clock.advance("2d");
  expect(await schedules.preview("nightly")).toEqual([]);
  expect(await schedules.edit("nightly", { end: null })).toMatchObject({
    cron: NIGHTLY.cron,
    end: undefined,
    nextRun: new Date("2030-01-03T19:00Z"),
  });
  const at = new Date("2031-01-01T00:00Z");
  expect(await schedules.edit("nightly", { at, end: null })).toMatchObject({ at });
});

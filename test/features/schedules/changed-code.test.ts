import { expect, test } from "vitest";
import { checkUnattended } from "../../../src/diagnosis/unattended.ts";
import { defineSchedule, defineTask } from "../../../src/index.ts";
import type { Overlap } from "../../../src/schedule/schedule-record.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { createScheduleWorld, type ScheduleWorld } from "../../support/schedules.ts";

interface Code {
  /** The task of the schedule `report`. Absent: the code has no schedules. */
  readonly scheduled?: string;
  readonly overlap?: Overlap;
  readonly name?: string;
}

/** Opens an app with one task. The task `old` fails, and then waits an hour for its retry. */
function open({ world }: ScheduleWorld, task: string, code: Code = {}) {
  const { scheduled, overlap = "skip", name = "shop" } = code;
  const retry = { attempts: 5, backoff: "constant", delay: "1h" } as const;
  const run = () => (task === "old" ? Promise.reject(new Error("busy")) : undefined);
  const schedules = scheduled
    ? [defineSchedule({ name: "report", task: scheduled, every: "1m", overlap })]
    : [];
  return world.app([defineTask({ name: task, retry, run })], { name, beat: false, schedules });
}

/** Starts a worker, and returns the function that stops it. */
async function work(s: ScheduleWorld, task: string, code?: Code) {
  const app = await open(s, task, code);
  await s.world.drive(app.createWorker().start());
  return () => s.world.drive(app.close());
}

async function isReported({ world }: ScheduleWorld): Promise<boolean> {
  const findings = await diagnose(world.store, world.clock);
  return findings.some(({ code }) => code === "schedule-dropped");
}

test.each(["shop", "default"])("the last schedule of the app %s is reported", async (name) => {
  await using s = await createScheduleWorld();
  const stopOld = await work(s, "mail", { name, scheduled: "mail" });
  await work(s, "mail", { name });
  expect(await isReported(s)).toBe(false);
  await stopOld();
  expect(await isReported(s)).toBe(true);
  expect((await s.app.schedules.get("report"))?.nextRun).toBeUndefined();
  await open(s, "mail", { name, scheduled: "mail" });
  expect(await isReported(s)).toBe(false);
});

test("a schedule that a live worker declares is neither shown as removed nor erased", async () => {
  await using s = await createScheduleWorld();
  const schedules = [defineSchedule({ name: "report", task: "mail", every: "1m", tags: ["a"] })];
  const tasks = [defineTask({ name: "scan", run() {} })];
  const scheduler = await s.world.app(tasks, { name: "shop", beat: false, schedules });
  await s.world.drive(scheduler.createWorker().start());
  await work(s, "mail");
  const droppedAt = async () => (await s.app.schedules.get("report"))?.declared?.droppedAt;
  expect.soft(await droppedAt()).toBeUndefined();
  const erased = await s.world.drive(s.app.erase({ tag: "a" }));
  expect(erased.removedSchedules).toBe(0);
  await s.world.drive(scheduler.close());
  expect(await droppedAt()).toEqual(expect.any(Date));
});

test("a schedule that only a web server declares is not taken for removed", async () => {
  await using s = await createScheduleWorld();
  await open(s, "mail", { scheduled: "mail" });
  await work(s, "mail");
  expect(await isReported(s)).toBe(false);
  expect(await checkUnattended(s.world.store)).toMatchObject([
    { level: "ok", message: "schedule report runs, but no live worker or Beat declares it" },
  ]);
});

test("a starting worker and doctor warn of a schedule whose task nobody has", async () => {
  await using s = await createScheduleWorld();
  using unknown = noteEvents("etask:schedule:task-unknown");
  await work(s, "mail", { scheduled: "invoices" });
  expect(unknown.seen).toMatchObject([{ schedule: "report", name: "invoices" }]);
  expect(await checkUnattended(s.world.store)).toMatchObject([{ code: "schedule-task-unknown" }]);
  await work(s, "mail", { name: "other" });
  await work(s, "invoices");
  await work(s, "mail", { scheduled: "invoices" });
  expect(unknown.seen).toHaveLength(1);
  expect(await checkUnattended(s.world.store)).toEqual([]);
});

test.each([
  ["skip", 180],
  ["bufferOne", 145],
] as const)("%s: a renamed task's run blocks only while a worker has it", async (overlap, by) => {
  await using s = await createScheduleWorld();
  const { clock } = s.world;
  s.tick();
  const stopOld = await work(s, "old", { scheduled: "old", overlap });
  await clock.advance(70_000);
  await work(s, "renamed", { scheduled: "renamed", overlap });
  await clock.advance(60_000);
  expect(s.ticked("report")).toEqual([60]);
  await stopOld();
  await clock.advance((by - 130) * 1_000);
  expect(s.ticked("report")).toHaveLength(2);
  expect((await s.app.schedules.get("report"))?.runs[0]?.state).toBe("scheduled");
});

test("cancelOther still cancels the run of a task that nobody has", async () => {
  await using s = await createScheduleWorld();
  s.tick();
  await open(s, "old", { scheduled: "old", overlap: "cancelOther" });
  await s.world.clock.advance(70_000);
  await work(s, "renamed", { scheduled: "renamed", overlap: "cancelOther" });
  await s.world.clock.advance(60_000);
  const { runs = [] } = (await s.app.schedules.get("report")) ?? {};
  expect(runs.map(({ state }) => state)).toEqual(["cancelled", "succeeded"]);
});

test("a waiting run of the schedule's own task blocks, even without a worker", async () => {
  await using s = await createScheduleWorld();
  s.tick();
  await open(s, "mail", { scheduled: "mail" });
  await s.world.clock.advance(190_000);
  expect(s.ticked("report")).toEqual([60]);
});

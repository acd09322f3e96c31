import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { chain } from "../../../src/canvas/index.ts";
import { checkUnattended } from "../../../src/diagnosis/unattended.ts";
import { defineSchedule, defineTask } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions } from "../../../src/store/store.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { createScheduleWorld, type ScheduleWorld } from "../../support/schedules.ts";

const MINUTE = 60_000;

interface Code {
  readonly name?: string;
  readonly task?: string;
  readonly every?: number;
  readonly beat?: boolean;
}

/** Opens an app with one task, and with schedules of these names for it. */
function open({ world }: ScheduleWorld, names: readonly string[], code: Code = {}) {
  const { name = "shop", task = "bill", every = MINUTE, beat = false } = code;
  const schedules = names.map((name) => defineSchedule({ name, task, every, overlap: "allow" }));
  const options = { name, schedules, ...(!beat && { beat }) };
  return world.app([defineTask({ name: task, run() {} })], options);
}

async function work(s: ScheduleWorld, names: readonly string[], code?: Code): Promise<App> {
  const app = await open(s, names, code);
  await s.world.drive(app.createWorker().start());
  await s.world.clock.advance(100);
  return app;
}

function close({ world }: ScheduleWorld, app: App): Promise<void> {
  return world.drive(app.close());
}

/** Starts a worker and stops it. */
async function visit(s: ScheduleWorld, names: readonly string[], code?: Code): Promise<void> {
  await close(s, await work(s, names, code));
}

/** The schedules that run in the next minutes. Their views and the findings must say the same. */
async function running(s: ScheduleWorld): Promise<string[]> {
  const before = (await s.app.schedules.list()).items;
  await s.world.clock.advance(5 * MINUTE);
  const { items } = await s.app.schedules.list();
  const findings = await diagnose(s.world.store, s.world.clock);
  const fired = items.filter(({ fired }, index) => fired > (before[index]?.fired ?? 0));
  for (const schedule of items) {
    const runs = fired.includes(schedule);
    const { name, declared, nextRun } = schedule;
    const finding = findings.find(({ key }) => key === `schedule ${name}`);
    const isReported = finding?.headline === `schedule ${name} has stopped`;
    expect([declared?.stopped, !nextRun, isReported]).toEqual([!runs, !runs, !runs]);
  }
  return fired.map(({ name }) => name);
}

/** Each deploy, and the schedules that run after it. */
const DEPLOYS: Record<string, (s: ScheduleWorld) => Promise<string[]>> = {
  async "a rename"(s) {
    await visit(s, ["old"]);
    await work(s, ["new"]);
    return ["new"];
  },
  async "a rename in an app without a name"(s) {
    await visit(s, ["old"], { name: "default" });
    await work(s, ["new"], { name: "default" });
    return ["new"];
  },
  async "the removal of the last schedule"(s) {
    await visit(s, ["old"]);
    await work(s, []);
    return [];
  },
  async "an old worker is still there"(s) {
    await work(s, ["old"]);
    await work(s, ["new"]);
    return ["new", "old"];
  },
  async "an old worker restarts late"(s) {
    await visit(s, ["old"]);
    await work(s, ["new"]);
    await visit(s, ["old"]);
    return ["new"];
  },
  async "a canary is withdrawn"(s) {
    await work(s, ["old"]);
    await visit(s, ["new"]);
    return ["old"];
  },
  async "a rolling rollback"(s) {
    await visit(s, ["old"]);
    const next = await work(s, ["new"]);
    await work(s, ["old"]);
    await close(s, next);
    return ["old"];
  },
  async "only a web server has declared it"(s) {
    await open(s, ["web"]);
    await work(s, ["worker"]);
    return ["web", "worker"];
  },
  async "it moves to a web server that is deployed last"(s) {
    await visit(s, ["a"]);
    await work(s, []);
    await open(s, ["a"]);
    return ["a"];
  },
  async "the workers are scaled to zero, and a program with fewer schedules opens"(s) {
    await visit(s, ["a", "b"]);
    await open(s, ["a"]);
    return ["a", "b"];
  },
  async "the worker that stays has another task"(s) {
    await visit(s, ["a"]);
    await work(s, ["b"], { task: "image" });
    return ["a", "b"];
  },
  async "the worker that stays belongs to another app"(s) {
    await work(s, [], { name: "blog" });
    await visit(s, ["a"]);
    return ["a"];
  },
  async "only another app's worker has the task"(s) {
    await work(s, [], { name: "blog" });
    await work(s, [], { task: "image" });
    await visit(s, ["a"]);
    return ["a"];
  },
  async "one of two workers that declare it leaves"(s) {
    await work(s, []);
    await work(s, ["a"]);
    await visit(s, ["a"]);
    return ["a"];
  },
  async "a Beat declares it"(s) {
    (await open(s, ["a"])).createBeat().start();
    await s.world.clock.advance(100);
    await work(s, []);
    await visit(s, ["a"]);
    return ["a"];
  },
};

test.each(Object.entries(DEPLOYS))("the schedules that run after: %s", async (_, deploy) => {
  await using s = await createScheduleWorld();
  s.tick();
  const expected = await deploy(s);
  expect(await running(s)).toEqual(expected);
});

test.each(["shop", "default"])("a renamed canvas stops in the app %s", async (appName) => {
  await using s = await createScheduleWorld();
  const bill = defineTask({ name: "bill", run() {} });
  const start = async (name: string) => {
    const schedules = [defineSchedule({ name, task: chain(bill, bill), every: "1m" })];
    const app = await s.world.app([bill], { name: appName, beat: false, schedules });
    await s.world.drive(app.createWorker().start());
    return app;
  };
  s.tick();
  await close(s, await start("old"));
  await start("new");
  expect(await running(s)).toEqual(["new"]);
  expect(await checkUnattended(s.world.store)).toEqual([]);
});

test("a stopped schedule is logged once, and catches up when it is declared again", async () => {
  await using s = await createScheduleWorld();
  using stopped = noteEvents("etask:schedule:stopped");
  using dropped = noteEvents("etask:schedule:dropped");
  s.tick();
  await visit(s, ["old"]);
  await work(s, ["new"]);
  await s.world.clock.advance(10.5 * MINUTE);
  expect([stopped.seen, dropped.seen]).toEqual([[{ schedule: "old", app: "shop" }], []]);
  expect(await s.app.schedules.get("old")).toMatchObject({ fired: 0, skipped: 0 });
  await work(s, ["old"]);
  expect(s.ticked("old")).toEqual([600]);
});

test("it goes on when a worker registers that had opened its app before the mark", async () => {
  await using s = await createScheduleWorld();
  s.tick();
  await visit(s, ["a"]);
  const slow = await open(s, ["a"]);
  await work(s, []);
  expect(await running(s)).toEqual([]);
  await s.world.drive(slow.createWorker().start());
  expect(await running(s)).toEqual(["a"]);
});

test("stopped schedules cost no writes, and share their reads", async () => {
  await using s = await createScheduleWorld();
  let reads = 0;
  class CountingStore extends PassingStore {
    override range(range: KeyRange, options?: RangeOptions) {
      reads += 1;
      return super.range(range, options);
    }
  }
  s.tick({ store: new CountingStore(s.world.storage.open()) });
  await visit(s, ["a", "b"], { every: 1_000 });
  await visit(s, ["c"], { every: 7_000 });
  await work(s, []);
  await s.world.clock.advance(2 * MINUTE);
  const before = await s.app.schedules.list();
  reads = 0;
  await s.world.clock.advance(10 * MINUTE);
  expect(reads).toBe(80);
  expect((await s.app.schedules.list()).items).toEqual(before.items);
});

test("a Beat that leads before its worker has registered does not run it", async () => {
  await using s = await createScheduleWorld();
  await visit(s, ["old"]);
  await s.world.clock.advance(MINUTE + 1_000);
  const worker = (await open(s, ["new"], { beat: true })).createWorker();
  await s.world.clock.advance(2_000);
  await s.world.drive(worker.start());
  await s.world.clock.advance(2 * MINUTE);
  expect([s.ticked("old"), s.ticked("new")]).toEqual([[], [120, 180]]);
});

test("a missed run waits for workers that restart, but not for those that stay away", async () => {
  await using s = await createScheduleWorld();
  const { clock } = s.world;
  const hourly = { every: 60 * MINUTE };
  const ticker = s.tick();
  await visit(s, ["old"], hourly);
  const first = await work(s, [], hourly);
  await clock.advance(70 * MINUTE);
  await close(s, first);
  await clock.advance(50_000);
  const second = await work(s, [], hourly);
  await clock.advance(2 * MINUTE);
  // This time the Beat restarts too.
  await ticker.stop();
  await close(s, second);
  s.tick();
  await clock.advance(50_000);
  const third = await work(s, [], hourly);
  await clock.advance(2 * MINUTE);
  expect(s.ticked("old")).toEqual([]);
  await close(s, third);
  await clock.advance(2 * MINUTE);
  expect(s.ticked("old")).toEqual([3_600]);
});

test("an alert waits for a worker that restarts, and then says that it has stopped", async () => {
  await using s = await createScheduleWorld();
  const posts: string[] = [];
  const alerts = { send: (post: unknown) => void posts.push(JSON.stringify(post)) };
  const helper = await s.world.app([defineTask({ name: "bill", run() {} })], {
    name: "shop",
    alerts,
  });
  await s.world.drive(helper.createWorker().start());
  await visit(s, ["a"]);
  await s.world.clock.advance(MINUTE);
  const restarted = await work(s, ["a"]);
  await s.world.clock.advance(5 * MINUTE);
  expect(posts).toEqual([]);
  await close(s, restarted);
  await s.world.clock.advance(3 * MINUTE);
  expect(posts).toEqual([expect.stringContaining("has stopped")]);
});

test("a worker that runs until its queues are empty does not wait for it", async () => {
  await using s = await createScheduleWorld();
  const { clock } = s.world;
  await visit(s, ["old"]);
  await clock.advance(90_000);
  const app = await open(s, [], { beat: true });
  const startedAt = clock.now();
  const { reason } = await s.world.drive(app.createWorker().runUntilEmpty());
  expect([reason, s.ticked("old")]).toEqual(["empty", []]);
  expect(clock.now() - startedAt).toBeLessThan(5_000);
});

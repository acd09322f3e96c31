import { expect, test } from "vitest";
import {
  declareSchedules,
  requireStorable,
  resolveDeclared,
} from "../../../src/schedule/declare-schedules.ts";
import { type DeclaredSchedule, defineSchedule } from "../../../src/schedule/define-schedule.ts";
import type { ScheduleOptions } from "../../../src/schedule/schedule-options.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { type KeyRange, prefixRange } from "../../../src/store/range.ts";
import type { RangeOptions, Store } from "../../../src/store/store.ts";
import { withoutCodec } from "../../../src/store/views.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { createScheduleWorld } from "../../support/schedules.ts";

async function setup() {
  const bundle = await createScheduleWorld();
  const { world, app } = bundle;
  const superseded = noteEvents("etask:schedule:superseded");
  const declare = async (name: string, ...schedules: DeclaredSchedule[]) => {
    const store = withoutCodec(world.storage.open());
    const declarations = await resolveDeclared(name, schedules, () => undefined);
    await requireStorable(store, declarations, world.clock.now());
    return declareSchedules(store, world, declarations);
  };
  return {
    ...bundle,
    superseded: superseded.seen,
    declare,
    every: async () => (await app.schedules.get("s"))?.every,
    [Symbol.asyncDispose]: async () => {
      superseded[Symbol.dispose]();
      await bundle[Symbol.asyncDispose]();
    },
  };
}

const every = (ms: number, options: Partial<ScheduleOptions> & { version?: number } = {}) =>
  defineSchedule({ name: "s", task: "t", every: ms, ...options } as never);

test("declared: two app versions do not fight over a schedule", async () => {
  await using s = await setup();
  const [old, next] = [every(60_000), every(30_000)];
  await s.declare("shop", old);
  await s.declare("shop", next);
  expect(await s.every()).toBe(30_000);
  // Workers of the old version go on to restart while the new one is rolled out.
  for (let restarts = 0; restarts < 3; restarts += 1) {
    await s.declare("shop", old);
    await s.declare("shop", next);
  }
  expect(await s.every()).toBe(30_000);
  expect(s.superseded).toHaveLength(3);
});

test("declared: a producer does not go back, and the log says what decides", async () => {
  await using s = await setup();
  const warnings: [string, object][] = [];
  const logger = { warn: (message: string, facts: object) => warnings.push([message, facts]) };
  for (const ms of [1_000, 3_000, 1_000]) {
    await s.world.app([], { name: "shop", beat: false, logger, schedules: [every(ms)] });
  }
  expect(await s.every()).toBe(3_000);
  expect(warnings).toEqual([
    [
      expect.stringMatching(/an earlier definition.*all running workers and Beats/),
      expect.objectContaining({ schedule: "s", version: 0, storedVersion: 0 }),
    ],
  ]);
});

test("declared: the same definition changes nothing, however its members are ordered", async () => {
  await using s = await setup();
  const input = { a: 1, b: { c: [2], d: new Date(0) } };
  await s.declare("shop", every(60_000, { input }));
  const before = await s.app.schedules.get("s");
  const reordered = { b: { d: "1970-01-01T00:00:00.000Z", c: [2] }, a: 1 };
  await s.declare("shop", every(60_000, { input: reordered }));
  expect(await s.app.schedules.get("s")).toEqual(before);
});

test("declared: a raised version goes back to an earlier definition, for good", async () => {
  await using s = await setup();
  await s.declare("shop", every(60_000));
  await s.declare("shop", every(30_000));
  await s.declare("shop", every(60_000, { version: 1 }));
  expect(await s.every()).toBe(60_000);
  await s.declare("shop", every(30_000));
  await s.declare("shop", every(10_000));
  expect(await s.every()).toBe(60_000);
  await s.declare("shop", every(30_000, { version: 2 }));
  expect(await s.every()).toBe(30_000);
  expect((await s.app.schedules.get("s"))?.declared).toEqual({
    app: "shop",
    version: 2,
    stopped: false,
  });
});

test("declared: a new definition keeps the pause, the runs and the counts", async () => {
  await using s = await setup();
  const { world, app } = s;
  await s.declare("shop", every(10_000, { overlap: "allow" }));
  const ticker = s.tick();
  await world.clock.advance(30_000);
  await app.schedules.pause("s", { by: "ops" });
  await s.declare("shop", every(5_000, { overlap: "allow" }));
  const view = await app.schedules.get("s");
  expect(view).toMatchObject({ every: 5_000, fired: 3, paused: { by: "ops" } });
  expect(view?.runs).toHaveLength(3);
  await app.schedules.resume("s");
  await world.clock.advance(10_000);
  expect(s.ticked("s")).toEqual([10, 20, 30, 35, 40]);
  await ticker.stop();
});

test("declared: what is due by the same rhythm is not lost by a deploy", async () => {
  await using s = await setup();
  await s.declare("shop", every(3_600_000));
  await s.world.clock.advance(3_700_000);
  await s.declare("shop", every(3_600_000, { priority: 9 }));
  s.tick();
  await s.world.clock.advance(1_000);
  expect(s.ticked("s")).toEqual([3_600]);
});

test("declared: a name of another app, or one made by hand, is not taken over", async () => {
  await using s = await setup();
  const conflict = { code: "SCHEDULE_CONFLICT" };
  await s.declare("shop", every(60_000));
  await expect(s.declare("other", every(30_000))).rejects.toMatchObject({
    ...conflict,
    message:
      "The schedule s is declared by the app shop for the task t, and the app other declares it for " +
      "the task t. Different apps must use different schedule names. If both are the same app, give them the " +
      "same name: createApp({ name }).",
  });
  await s.app.schedules.create("hand", { task: "t", every: "1h" });
  const hand = defineSchedule({ name: "hand", task: "t", every: "1m" });
  const good = defineSchedule({ name: "good", task: "t", every: "1m" });
  await expect(s.declare("shop", good, hand)).rejects.toMatchObject({
    ...conflict,
    message: expect.stringContaining("was created manually"),
  });
  expect(await s.app.schedules.get("good")).toBeUndefined();
  const twice = s.declare("shop", every(60_000), every(30_000));
  await expect(twice).rejects.toMatchObject({
    ...conflict,
    message: "The schedule s is declared twice by the app shop.",
  });
  const changed = s.app.schedules.upsert("s", { task: "t", every: "1h" });
  await expect(changed).rejects.toMatchObject(conflict);
  expect(await s.every()).toBe(60_000);
});

test("declared: programs without a name take part in the app that has one", async () => {
  await using s = await setup();
  const owner = async () => (await s.app.schedules.get("s"))?.declared?.app;
  // A worker comes first, then the web server, which says the name.
  await s.declare("default", every(60_000));
  await s.declare("shop", every(60_000));
  expect(await owner()).toBe("shop");
  // In a deploy either may be the first that has the new definition, and old ones restart.
  await s.declare("default", every(30_000));
  await s.declare("shop", every(60_000));
  await s.declare("shop", every(30_000));
  expect(await s.every()).toBe(30_000);
  await s.declare("shop", every(10_000));
  await s.declare("default", every(30_000));
  expect([await s.every(), await owner()]).toEqual([10_000, "shop"]);
  const other = defineSchedule({ name: "s", task: "backup", every: "1h" });
  await expect(s.declare("default", other)).rejects.toMatchObject({
    code: "SCHEDULE_CONFLICT",
    message: expect.stringMatching(/app shop for the task t, and an unnamed app.*backup/),
  });
});

test("declared: many processes that start at once store it once", async () => {
  await using s = await setup();
  await Promise.all(Array.from({ length: 10 }, () => s.declare("shop", every(60_000))));
  const puts = s.world.storage.log
    .flatMap(({ events }) => events)
    .filter(({ key, type }) => key === "schedule/s" && type === "put");
  expect(puts).toHaveLength(1);
});

test("declared: bad definitions are refused before anything is written", async () => {
  await using s = await setup();
  const good = defineSchedule({ name: "good", task: "t", every: "1m" });
  const bad = defineSchedule({ name: "bad", task: "t", cron: "99 * * * *" });
  await expect(s.declare("shop", good, bad)).rejects.toMatchObject({ code: "INVALID_SCHEDULE" });
  expect((await s.world.store.range(prefixRange("schedule/"))).entries).toEqual([]);
  expect(() => defineSchedule({ name: "a/b", task: "t", every: "1m" })).toThrow(/name/);
  expect(() => defineSchedule({ name: "a", task: "t", every: "1m", version: -1 })).toThrow(
    /version/,
  );
  expect(() => defineSchedule({ name: "a", task: "t", evry: "1m" } as never)).toThrow(/evry/);
  await expect(s.declare("shop", {} as never)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
});

test("declared: a one-off that has passed does not keep an app from starting", async () => {
  await using s = await setup();
  await s.declare("shop", defineSchedule({ name: "s", task: "t", at: "2020-01-01T00:00:00Z" }));
  expect(await s.app.schedules.get("s")).toMatchObject({ fired: 0, nextRun: undefined });
});

test("declared: an abbreviation of a zone goes on where it is in use, with a warning", async () => {
  await using s = await setup();
  using unclear = noteEvents("etask:schedule:zone-unclear");
  const cron = { task: "t", cron: "0 * * * *", timeZone: "IST" };
  await s.declare("shop", defineSchedule({ name: "s", ...cron }));
  expect(await s.app.schedules.get("s")).toMatchObject({ timeZone: "IST" });
  expect(unclear.seen).toMatchObject([{ schedule: "s", timeZone: "IST", taken: "Asia/Kolkata" }]);
  // As one that was created manually in an older version.
  const entry = await s.world.store.get("schedule/s");
  const { declared: _, ...record } = JSON.parse(Buffer.from(entry?.value ?? []).toString());
  const writes = [put("schedule/hand", Buffer.from(JSON.stringify(record)))];
  await s.world.store.commit([{ guards: [], writes }]);
  await s.app.schedules.upsert("hand", { ...cron, priority: 9 });
  const other = s.app.schedules.upsert("hand", { ...cron, timeZone: "CST" });
  await expect(other).rejects.toMatchObject({ code: "INVALID_SCHEDULE" });
  s.tick();
  await s.world.clock.advance(3_600_000);
  expect(s.ticked("hand")).toHaveLength(1);
  expect(unclear.seen.map(({ schedule }) => schedule)).toEqual(["s", "hand", "s"]);
});

test("declared: what the code has no more goes on, and is named until it is removed or wanted", async () => {
  await using s = await setup();
  const warned: string[] = [];
  const logger = { warn: (message: string) => void warned.push(message) };
  const open = (app: string, ...names: string[]) =>
    s.world.app([defineTask({ name: "t", run: () => {} })], {
      ...{ name: app, beat: false, logger },
      schedules: names.map((name) => defineSchedule({ name, task: "t", every: "1m" } as never)),
    });
  const dropped = async () => {
    const { items } = await s.app.schedules.list();
    const runs = items.filter(({ nextRun, declared }) => nextRun && declared?.droppedAt);
    return runs.map(({ name }) => name);
  };
  await open("other", "theirs");
  await open("shop", "weekly", "gone");
  expect(warned).toEqual([]);
  const { revision = 0 } = (await s.app.schedules.get("weekly")) ?? {};
  await open("shop", "weekly-report");
  expect(warned).toEqual([
    expect.stringContaining("etask schedules get gone"),
    expect.stringContaining("etask schedules get weekly"),
  ]);
  expect(await dropped()).toEqual(["gone", "weekly"]);
  expect((await s.app.schedules.get("weekly"))?.declared?.droppedAt).toEqual(expect.any(Date));
  // A web server of the same app has no schedules, and tells nothing of them.
  await open("shop");
  expect(warned).toHaveLength(2);
  // The note is no change: who has seen the schedule before may change it.
  await s.app.schedules.pause("weekly", { ifRevision: revision });
  expect(await dropped()).toEqual(["gone"]);
  await s.app.schedules.resume("weekly");
  await s.app.schedules.remove("gone");
  await open("shop", "weekly", "weekly-report");
  expect(await dropped()).toEqual([]);
});

const [HOUR, DAY] = [3_600_000, 86_400_000];

test.each([
  ["now", (now: number) => now - 50],
  ["now, in whole seconds", (now: number) => now],
  ["in an hour", (now: number) => now + HOUR - 50],
  ["in a month, in whole seconds", (now: number) => now + 30 * DAY],
])("declared: a start that follows the clock keeps its first value: %s", async (_, startAt) => {
  await using s = await setup();
  const { clock } = s.world;
  const deploy = async (input: string) => {
    const start = new Date(startAt(clock.now()));
    const compare = await s.declare("shop", every(7 * DAY, { start, input }));
    // Otherwise a worker would report a difference, and store its own start.
    for (const { hash, stored } of await compare()) expect(hash).toBe(stored?.hash);
    return s.app.schedules.get("s");
  };
  const first = await deploy("a");
  await clock.advance(DAY);
  expect(await deploy("a")).toEqual(first);
  for (const input of ["b", "b", "c"]) {
    await s.app.schedules.pause("s");
    await clock.advance(HOUR);
    await s.app.schedules.resume("s");
    await clock.advance(HOUR);
    expect(await deploy(input)).toMatchObject({ input, start: first?.start });
  }
  expect(s.superseded).toEqual([]);
});

test.each([0, HOUR])("declared: a start in %i ms that is added later stays, too", async (ms) => {
  await using s = await setup();
  const { clock } = s.world;
  await s.declare("shop", every(7 * DAY));
  const start = new Date(clock.now() + DAY + ms - 50);
  for (const input of ["a", "b", "c"]) {
    await clock.advance(DAY);
    await s.declare("shop", every(7 * DAY, { start: new Date(clock.now() + ms - 50), input }));
  }
  expect(await s.app.schedules.get("s")).toMatchObject({ start, input: "c" });
});

test("declared: processes that open at once agree on a start of now", async () => {
  await using s = await setup();
  const open = (ms: number) =>
    s.declare("shop", every(DAY, { start: new Date(s.world.clock.now() - ms) }));
  for (const compare of await Promise.all([10, 20, 30].map(open))) {
    for (const { hash, stored } of await compare()) {
      expect(stored).toMatchObject({ hash, superseded: [] });
    }
  }
});

test.each([
  ["by a minute", Date.UTC(2020, 0), () => Date.UTC(2020, 0, 1, 0, 1)],
  ["to a minute ago", Date.UTC(2020, 0), (now: number) => now - 60_000],
  ["from a future date to now", Date.UTC(2099, 0), (now: number) => now - 50],
  ["from a past date to tomorrow", Date.UTC(2020, 0), (now: number) => now + DAY - 50],
])("declared: a start that is changed %s is stored", async (_, before, startAt) => {
  await using s = await setup();
  await s.declare("shop", every(DAY, { start: new Date(before) }));
  await s.world.clock.advance(90_000);
  const start = new Date(startAt(s.world.clock.now()));
  await s.declare("shop", every(DAY, { start }));
  expect(await s.app.schedules.get("s")).toMatchObject({ start });
});

test("a list reads the workers once, and only if a schedule is marked as dropped", async () => {
  await using s = await setup();
  const task = defineTask({ name: "t", run: () => {} });
  const deploy = (...names: string[]) => {
    const schedules = names.map((name) => defineSchedule({ name, task, every: "1m" }));
    return s.world.app([task], { name: "shop", beat: false, schedules });
  };
  let reads = 0;
  class CountingStore extends PassingStore {
    override range(range: KeyRange, options?: RangeOptions) {
      if (range.start === "worker/") reads += 1;
      return super.range(range, options);
    }
  }
  const decorate = (store: Store) => new CountingStore(store);
  const reader = await s.world.app([], { beat: false, decorate });
  const list = async () => {
    reads = 0;
    const { items } = await reader.schedules.list();
    return { dropped: items.filter(({ declared }) => declared?.droppedAt).length, reads };
  };
  await deploy("a", "b", "c", "d");
  expect(await list()).toEqual({ dropped: 0, reads: 0 });
  await deploy("a");
  expect(await list()).toEqual({ dropped: 3, reads: 1 });
});

test("declared: a cron expression that is stored in another spelling is written once", async () => {
  await using s = await setup();
  const schedule = defineSchedule({ name: "s", task: "t", cron: "0/15 * ? * MON" } as never);
  const stored = async () => (await s.world.store.range(prefixRange("schedule/s"))).entries;
  await s.declare("shop", schedule);
  const first = await stored();
  await s.declare("shop", schedule);
  expect(first).toHaveLength(1);
  expect(await stored()).toEqual(first);
  expect(s.superseded).toEqual([]);
  expect(await s.app.schedules.get("s")).toMatchObject({ cron: "0-59/15 * * * MON" });
});

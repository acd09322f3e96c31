/** A task whose id its caller chose is kept for four days, unless the store needs the space. */
import { expect, test } from "vitest";
import { runSpaceWatch } from "../../../src/beat/space.ts";
import { runSweeper } from "../../../src/beat/sweeper.ts";
import { type App, type DelayOptions, defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { noteEvents } from "../../support/events.ts";
import { SmallQuota } from "../../support/small-quota.ts";
import { createWorld, type World } from "../../support/world.ts";

const HOUR = 3_600_000;
const QUOTA = 1_000_000;

const ship = defineTask({ name: "ship", run: (_text?: string) => "shipped" });
const flow = defineTask({
  name: "flow",
  run: (_text: string | undefined, ctx) => ctx.run(ship, ""),
});
const brief = defineTask({ name: "brief", retention: "10m", run() {} });
const audited = defineTask({ name: "audited", retention: { failed: "30d" }, run() {} });
const broken = defineTask({ name: "broken", run: () => Promise.reject(new Error("No.")) });

const open = (world: World) => world.app([ship, flow, brief, audited, broken], { beat: false });

/** Runs a worker until the task has ended. */
async function finish(world: World, app: App, id: string) {
  const worker = app.createWorker({ queues: ["default", "short", "capped", "audit"] });
  await world.drive(worker.start());
  await world.drive(app.tasks.handle(id).settle());
  await world.drive(worker.stop());
}

async function run(world: World, app: App, name: string, options: DelayOptions, input?: string) {
  const { id } = await world.drive(app.tasks.enqueue(name, input, options));
  await finish(world, app, id);
  return id;
}

async function keptHours(world: World, id: string): Promise<number> {
  const { expireAt = 0, at = 0 } = (await readTask(world.store, id))?.state ?? {};
  return (expireAt - at) / HOUR;
}

test.each([
  ["ship", { id: "a" }, 96],
  ["flow", { id: "a" }, 96],
  ["ship", {}, 1],
  ["ship", { idPrefix: "acme/" }, 1],
  ["ship", { id: "a", retention: "2h" }, 2],
  ["brief", { id: "a" }, 1 / 6],
  ["ship", { id: "a", queue: "short" }, 0.5],
  ["ship", { id: "a", queue: "capped" }, 1],
  ["broken", { id: "a" }, 7 * 24],
  ["ship", { id: "a", retention: { failed: "30d" } }, 96],
  ["audited", { id: "a" }, 96],
  ["ship", { id: "a", queue: "audit" }, 96],
  ["audited", {}, 1],
  ["audited", { id: "a", queue: "capped" }, 1],
  ["ship", { id: "a", retention: { succeeded: "1h", failed: "30d" } }, 1],
  ["broken", { id: "a", retention: { failed: "30d" } }, 30 * 24],
] as const)("ids: %s with %j is kept for %d hours", async (name, options, hours) => {
  await using world = createWorld();
  const app = await open(world);
  await app.queues.set("short", { retention: "30m" });
  await app.queues.set("capped", { keep: { count: 100 } });
  await app.queues.set("audit", { retention: { failed: "30d" } });
  expect(await keptHours(world, await run(world, app, name, options))).toBe(hours);
});

test("ids: so is a task that a person resolves, but not the run of a schedule", async () => {
  await using world = createWorld();
  const app = await open(world);
  await world.drive(
    app.tasks.resolve(await run(world, app, "broken", { id: "a" }), { result: null }),
  );
  expect(await keptHours(world, "a")).toBe(96);
  await world.drive(app.schedules.create("nightly", { task: ship, every: "1d" }));
  const { id } = await world.drive(app.schedules.trigger("nightly"));
  await finish(world, app, id);
  expect(await keptHours(world, id)).toBe(1);
});

test("ids: a retention for failures leaves the days of a resolved task, and no mark in a schedule", async () => {
  await using world = createWorld();
  const app = await open(world);
  await run(world, app, "broken", { id: "a", retention: { failed: "30d" } });
  await world.drive(app.tasks.resolve("a", { result: null }));
  expect(await keptHours(world, "a")).toBe(96);
  await world.drive(app.schedules.create("nightly", { task: audited, every: "1d" }));
  const { retention } = (await app.schedules.get("nightly")) ?? {};
  expect(retention).toEqual({ succeededMs: HOUR, failedMs: 30 * 24 * HOUR });
});

/** Runs loops of the Beat for a minute, on a store that reports this share of its quota as used. */
function beatOn(world: World) {
  const usage = { usedBytes: 0, fileBytes: 0, quotaBytes: QUOTA };
  const upkeep = { compact: async () => {}, usage: async () => ({ ...usage }) };
  const store = Object.assign(world.storage.open(), { upkeep });
  const beat = { clock: world.clock, random: world.random, store, leader: "me" };
  const ending = new AbortController();
  const loops = [runSpaceWatch, runSweeper].map((loop) => loop(beat, ending.signal));
  return {
    async measures(share: number) {
      await store.commit([{ guards: [], writes: [put("other", Buffer.alloc(0))] }]);
      usage.usedBytes = share * QUOTA;
      await world.clock.advance(60_000);
    },
    /** Compacts all history, after which the store reports these shares, one every 10 s. */
    async compactsTo(...shares: readonly number[]) {
      world.storage.compact(world.storage.revision);
      for (const share of shares) {
        usage.usedBytes = share * QUOTA;
        await world.clock.advance(10_000);
      }
      await world.clock.advance(50_000);
    },
    async [Symbol.asyncDispose]() {
      ending.abort();
      await Promise.all(loops);
    },
  };
}

test("ids: a redelivery after three days creates nothing, and one after five does", async () => {
  await using world = createWorld();
  const app = await open(world);
  await run(world, app, "ship", { id: "evt_1" });
  const createsAfter = async (hours: number) => {
    await world.clock.advance(hours * HOUR);
    await using beat = beatOn(world);
    await beat.measures(0.39);
    return (await world.drive(app.tasks.enqueue("ship", undefined, { id: "evt_1" }))).created;
  };
  expect([await createsAfter(72), await createsAfter(48)]).toEqual([false, true]);
});

test("ids: if a compaction leaves over 40 %, the oldest go, and only as many as needed", async () => {
  await using world = createWorld();
  const app = await open(world);
  const hundredth = "x".repeat(QUOTA / 100);
  await run(world, app, "ship", { id: "asked", retention: "4d" }, hundredth);
  await run(world, app, "broken", { id: "failed", retention: { failed: "4d" } }, hundredth);
  for (const id of ["0", "1", "2", "3", "4", "5"]) {
    await run(world, app, id === "4" ? "flow" : "ship", { id }, hundredth);
    await world.clock.advance(HOUR / 2);
  }
  const kept = async () => (await app.tasks.list()).items.map(({ id }) => id).sort();
  using reports = noteEvents("etask:beat:removed-early");
  await using beat = beatOn(world);
  await beat.measures(0.415);
  await beat.compactsTo(0.415);
  expect(await kept()).toEqual(["2", "3", "4", "4/ship", "5", "asked", "failed"]);
  // The usage does not fall, because the history still holds the first two.
  await beat.measures(0.425);
  expect(await kept()).toEqual(["2", "3", "4", "4/ship", "5", "asked", "failed"]);
  // What has come since the last removal may still be history.
  await beat.measures(0.405);
  await beat.compactsTo(0.7);
  expect(await kept()).toEqual(["3", "4", "4/ship", "5", "asked", "failed"]);
  await beat.compactsTo(0.7);
  // The last one is within its first hour.
  expect(await kept()).toEqual(["5", "asked", "failed"]);
  for (let minute = 0; minute < 30; minute++) await beat.compactsTo(0.7);
  expect(await kept()).toEqual(["asked", "failed"]);
  expect(reports.seen).toEqual([{ usedBytes: 0.415 * QUOTA, quotaBytes: QUOTA }]);
});

test.each([
  ["at once", [0.01]],
  ["only slowly", [0.75, 0.7, 0.65, 0.6, 0.55, 0.5, 0.45, 0.41, 0.01]],
])("ids: history removes none, if a compaction frees it %s", async (_how, shares) => {
  await using world = createWorld();
  const app = await open(world);
  await run(world, app, "ship", { id: "evt_1" });
  await world.clock.advance(2 * HOUR);
  await using beat = beatOn(world);
  for (const _cycle of [1, 2]) {
    for (const share of [0.43, 0.49, 0.75]) await beat.measures(share);
    await beat.compactsTo(...shares);
  }
  expect(await app.tasks.get("evt_1")).toMatchObject({ state: "succeeded" });
});

test.each(["3m", "24h"] as const)(
  "ids: with a compaction every %s, a store that they fill refuses no task",
  async (compaction) => {
    await using world = createWorld();
    const quota = new SmallQuota(world, 4 * QUOTA);
    const app = await world.app([ship], { decorate: quota.decorate, beat: { compaction } });
    await world.drive(app.createWorker().start());
    // A fifth of the quota in each hour.
    const input = "x".repeat(quota.quotaBytes / 100);
    for (let event = 0; event < 120; event++) {
      await world.drive(ship.delay(input, { id: `evt_${event}` }));
      await world.clock.advance("3m");
    }
    expect(quota.peak).toBeLessThan(0.6);
    expect(await app.tasks.get("evt_0")).toBeUndefined();
    expect(await app.tasks.get("evt_90")).toMatchObject({ state: "succeeded" });
  },
);

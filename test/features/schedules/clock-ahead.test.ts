import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { ScheduleOptions } from "../../../src/schedule/schedule-options.ts";
import { put } from "../../../src/store/part.ts";
import { claimKey } from "../../../src/task/keys/claim-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { noteEvents } from "../../support/events.ts";
import { createScheduleWorld, steps } from "../../support/schedules.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;

/** A Beat whose clock is ahead for 20 s after the first minute, and what `s` did then and later. */
async function setup(options: Partial<ScheduleOptions>, aheadMs = HOUR) {
  const bundle = await createScheduleWorld();
  const { world, app } = bundle;
  const made = { task: "t", overlap: "allow", ...options } as ScheduleOptions;
  await app.schedules.create("s", made);
  const clock = createWrongClock(world.clock);
  bundle.tick({ clock });
  await world.clock.advance(60_000);
  clock.skewMs = aheadMs;
  await world.clock.advance(20_000);
  clock.skewMs = 0;
  return { ...bundle, clock };
}

/** What `etask doctor` advises for a schedule that a clock postponed. */
async function pauseAndResume({ schedules }: App): Promise<void> {
  await schedules.pause("s");
  await schedules.resume("s");
}

test.each([
  ["an hour", HOUR],
  ["five years", 5 * YEAR],
])(
  "clock: resuming sets a schedule back after a clock that was %s ahead for a moment",
  async (_, ahead) => {
    await using s = await setup({ every: "10s" }, ahead);
    await pauseAndResume(s.app);
    await s.world.clock.advance(60_000);
    const early = [60, 70, 80].map((second) => ahead / 1_000 + second);
    expect(s.ticked("s")).toEqual([...steps(6, 10), ...early, ...steps(6, 10).map((n) => n + 80)]);
  },
);

test("clock: resuming sets back a schedule that an older version left silent for years", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "t", every: "10s", overlap: "allow" });
  const entry = await world.store.get("schedule/s");
  const { reckonedAt: _, ...old } = JSON.parse(Buffer.from(entry?.value ?? []).toString());
  const lastTick = old.nextTick + 5 * YEAR;
  const runs = [{ tick: lastTick, id: `s@${new Date(lastTick).toISOString()}` }];
  const silent = { ...old, fired: 1, runs, lastTick, nextTick: lastTick + 10_000 };
  const writes = [put("schedule/s", Buffer.from(JSON.stringify(silent)))];
  await world.store.commit([{ guards: [], writes }]);
  await pauseAndResume(app);
  bundle.tick();
  await world.clock.advance(30_000);
  expect(bundle.ticked("s")).toEqual([10, 20, 30]);
});

test("clock: what ran early by a clock that was ahead does not run again at its time", async () => {
  await using s = await setup({ every: "10s" }, 300_000);
  await pauseAndResume(s.app);
  await s.world.clock.advance(10_000);
  for (const id of s.specs().keys()) await s.app.backend.remove(id);
  await s.world.clock.advance(300_000);
  expect([...s.specs().values()].every((count) => count === 1)).toBe(true);
  const late = s.ticked("s").filter((second) => second > 340);
  expect(late.slice(0, 5)).toEqual([360, 370, 380, 350, 390]);
});

test("clock: a run that a clock which was ahead put off by its jitter holds up no other", async () => {
  await using world = createWorld();
  const clock = createWrongClock(world.clock);
  const quick = defineQuickTask("quick");
  const app = await world.app([quick], { clock });
  const worker = app.createWorker();
  await world.drive(worker.start());
  const input = { n: 1 };
  await app.schedules.create("s", { task: quick, input, every: "1m", jitter: "30s" });
  await world.clock.advance(100_000);
  clock.skewMs = HOUR;
  const isWaiting = async () => (await app.schedules.get("s"))?.runs.at(-1)?.state === "scheduled";
  await world.until(isWaiting);
  clock.skewMs = 0;
  await world.drive(pauseAndResume(app));
  using ticked = noteEvents("etask:schedule:ticked");
  await world.clock.advance(300_000);
  expect(ticked.seen).toHaveLength(5);
});

test("clock: resuming sets back a schedule that a host created while its clock was ahead", async () => {
  await using bundle = await createScheduleWorld();
  const { world } = bundle;
  const clock = createWrongClock(world.clock, 5 * YEAR);
  const ahead = await world.app([], { beat: false, clock });
  await ahead.schedules.create("s", { task: "t", every: "10s", overlap: "allow" });
  bundle.tick();
  await world.clock.advance(31_000);
  expect(bundle.ticked("s")).toEqual([]);
  await pauseAndResume(bundle.app);
  await world.clock.advance(20_000);
  expect(bundle.ticked("s")).toEqual([40, 50]);
});

test("clock: what a rhythm puts off is left where it is", async () => {
  await using s = await setup({ cron: "0 0 1 1 *" });
  const start = new Date(s.world.clock.now() + 3 * HOUR);
  await s.app.schedules.create("later", { task: "t", every: "1h", start });
  const before = await s.app.schedules.get("s");
  await s.world.clock.leap(2 * HOUR);
  expect((await s.app.schedules.get("s"))?.nextRun).toEqual(before?.nextRun);
  expect((await s.app.schedules.get("later"))?.nextRun).toEqual(start);
});

test("clock: resuming restores a single run that a clock which was ahead took for missed", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  const at = new Date(world.clock.now() + 600_000);
  await app.schedules.create("s", { task: "t", at, catchUp: "none" });
  const clock = createWrongClock(world.clock, HOUR);
  bundle.tick({ clock });
  await world.clock.advance(1_000);
  expect(bundle.skipped("s")).toEqual([[600, "missed"]]);
  clock.skewMs = 0;
  await pauseAndResume(app);
  await world.clock.advance(600_000);
  expect(bundle.ticked("s")).toEqual([600]);
});

test("clock: a throttle that a clock put years into the future is over", async () => {
  await using world = createWorld();
  const app = await world.app([], { beat: false });
  const until = world.clock.now() + 5 * YEAR;
  const writes = [put(claimKey("throttle", "ping", "a"), encodeRecord({ id: "old", until }))];
  await world.store.commit([{ guards: [], writes }]);
  const handle = await app.tasks.enqueue("ping", 1, { throttle: { key: "a", per: "1m" } });
  expect(handle.created).toBe(true);
});

test("clock: a clock that goes back repeats no run from before a change", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "t", every: "10s", overlap: "allow", retention: "1s" });
  const clock = createWrongClock(world.clock);
  bundle.tick({ clock });
  await world.clock.advance(32_000);
  await app.schedules.upsert("s", { task: "t", every: "5s", overlap: "allow", retention: "1s" });
  await world.clock.advance(13_000);
  clock.skewMs = -30_000;
  await world.clock.advance(35_000);
  expect(bundle.ticked("s")).toEqual([10, 20, 30, 35, 40, 45, 50]);
});

test("clock: a caller whose clock is a little behind the last instant does not repeat it", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "t", every: "1m", catchUp: "none" });
  await world.clock.advance(71_000);
  bundle.tick();
  await world.clock.advance(1_000);
  await pauseAndResume(app);
  // To this clock the change is 17 s ahead, like a leap, but the instant only 5 s.
  const clock = createWrongClock(world.clock);
  clock.skewMs = -17_000;
  await pauseAndResume(await world.app([], { beat: false, clock }));
  await world.clock.advance(50_000);
  expect(bundle.skipped("s")).toEqual([[60, "missed"]]);
  expect(bundle.ticked("s")).toEqual([120]);
});

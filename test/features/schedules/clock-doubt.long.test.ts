import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { noteEvents } from "../../support/events.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;

/** A task that has ended, one for later, and one that has to begin soon. */
async function orders(world: World, app: App) {
  const done = await app.tasks.enqueue("quick", { n: 1 }, { retention: "1d" });
  await world.drive(done.result());
  const [later, soon] = [{ in: "2h" }, { queue: "nobody", expiresIn: "2h" }] as const;
  const waiting = await app.tasks.enqueue("quick", { n: 2 }, later);
  const expiring = await app.tasks.enqueue("quick", { n: 3 }, soon);
  return (by = app) =>
    Promise.all([done, waiting, expiring].map(async ({ id }) => (await by.tasks.get(id))?.state));
}

const KEPT = ["succeeded", "scheduled", "pending"];

test("clock: a leading Beat whose clock leaps ahead gives way to another one", async () => {
  await using world = createWorld();
  const clock = createWrongClock(world.clock);
  using doubted = noteEvents("etask:beat:clock-ahead");
  const wrong = await world.app([], { clock });
  const beat = wrong.createBeat();
  beat.start();
  await world.until(() => beat.leading);
  const app = await world.app([defineQuickTask("quick")], { beat: false });
  await world.drive(app.createWorker().start());
  const other = app.createBeat();
  other.start();
  const states = await orders(world, app);
  await world.clock.advance(20_000);
  clock.skewMs = 8 * DAY;
  await world.until(() => other.leading);
  expect(beat.leading).toBe(false);
  expect(doubted.seen).toHaveLength(1);
  expect(doubted.seen[0]?.aheadMs).toBeCloseTo(8 * DAY, -1);
  await world.clock.advance(120_000);
  expect(await states()).toEqual(KEPT);
  await world.clock.advance(2 * HOUR);
  expect((await states())[1]).toBe("succeeded");
});

test("clock: a Beat that is alone leads again a minute after its clock has leapt", async () => {
  await using world = createWorld();
  const clock = createWrongClock(world.clock);
  const app = await world.app([defineQuickTask("quick")], { clock });
  const worker = app.createWorker();
  await world.drive(worker.start());
  const states = await orders(world, app);
  clock.skewMs = 8 * DAY;
  await world.clock.advance(55_000);
  expect(await states()).toEqual(KEPT);
  await world.clock.advance(30_000);
  expect(await states()).toEqual([undefined, "succeeded", "expired"]);
});

test("clock: a Beat that is alone leads again as soon as its clock is right", async () => {
  await using world = createWorld();
  const clock = createWrongClock(world.clock);
  const app = await world.app([], { clock });
  const beat = app.createBeat();
  beat.start();
  await world.until(() => beat.leading);
  clock.skewMs = 8 * DAY;
  await world.until(() => !beat.leading);
  clock.skewMs = 0;
  await world.clock.advance(3_000);
  expect(beat.leading).toBe(true);
});

test("clock: a Beat that starts with a clock that is ahead asks the workers", async () => {
  await using world = createWorld();
  const app = await world.app([defineQuickTask("quick")], { beat: false });
  const first = app.createBeat();
  first.start();
  await world.until(() => first.leading);
  await world.drive(app.createWorker().start());
  const states = await orders(world, app);
  await world.drive(first.stop());
  using doubted = noteEvents("etask:beat:clock-ahead");
  const wrong = await world.app([], { clock: createWrongClock(world.clock, 8 * DAY) });
  wrong.createBeat().start();
  await world.clock.advance(300_000);
  expect(doubted.seen.length).toBeGreaterThan(3);
  expect(await states()).toEqual(KEPT);
  expect(world.storage.range({ start: "signal/", end: "signal0" }, {}).entries).toEqual([]);
});

test("clock: one worker whose clock is behind keeps no Beat from leading after a pause", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  await world.drive(app.createWorker().start());
  const states = await orders(world, app);
  await world.drive(app.close());
  await world.clock.advance(3 * DAY);
  using doubted = noteEvents("etask:beat:clock-ahead");
  const behind = createWrongClock(world.clock, -5 * HOUR);
  for (const clock of [behind, world.clock, world.clock]) {
    const one = await world.app([quick], { clock, beat: false });
    await world.drive(one.createWorker().start());
  }
  const last = await world.app([]);
  last.createBeat().start();
  await world.clock.advance(30_000);
  expect(doubted.seen).toEqual([]);
  expect((await states(last))[1]).toBe("succeeded");
});

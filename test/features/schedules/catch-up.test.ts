/** A `catchUp` by time runs the missed runs in turn, unless `overlap` is set. */
import { expect, test } from "vitest";
import { defineSchedule, defineTask } from "../../../src/index.ts";
import { createScheduleWorld, type ScheduleWorld, steps } from "../../support/schedules.ts";

const MINUTELY = { task: "t", every: "1m", catchUp: "1d" } as const;

/** Starts a Beat after so many runs were missed. No worker runs, so the first one stays open. */
async function returnAfter(bundle: ScheduleWorld, missed: number) {
  await bundle.world.clock.advance(missed * 60_000 + 30_000);
  bundle.tick();
  await bundle.world.clock.advance(1_000);
  return (await bundle.app.schedules.get("s"))?.buffered.length;
}

test("the missed runs start in order, each after the end of the one before", async () => {
  const log: string[] = [];
  const bill = defineTask({
    name: "t",
    async run(_: unknown, { tick }) {
      log.push(`start ${tick?.getTime()}`);
      await bundle.world.clock.sleep(2_000);
      log.push("end");
    },
  });
  await using bundle = await createScheduleWorld([bill]);
  const { world, app } = bundle;
  const begunAt = world.clock.now();
  await app.schedules.create("s", MINUTELY);
  await returnAfter(bundle, 5);
  await world.drive(app.createWorker().start());
  await world.clock.advance(25_000);
  expect(log).toEqual(steps(5, 60_000).flatMap((ms) => [`start ${begunAt + ms}`, "end"]));
});

test("up to 100 missed runs wait", async () => {
  await using bundle = await createScheduleWorld();
  await bundle.app.schedules.create("s", MINUTELY);
  expect(await returnAfter(bundle, 102)).toBe(100);
  expect(bundle.skipped("s")).toEqual([[102 * 60, "buffer-full"]]);
});

test("a timely run is skipped, and a missed one that catchUp does not name", async () => {
  await using bundle = await createScheduleWorld();
  await bundle.app.schedules.create("s", { ...MINUTELY, catchUp: "2m" });
  expect(await returnAfter(bundle, 3)).toBe(1);
  await bundle.world.clock.advance(60_000);
  expect(bundle.skipped("s")).toEqual([
    [60, "missed"],
    [240, "overlap"],
  ]);
});

test.each<[object, object, number]>([
  [{ overlap: "skip" }, { priority: 1 }, 0],
  [{ overlap: "bufferOne" }, { priority: 1 }, 1],
  [{}, { overlap: "skip" }, 0],
  [{ catchUp: "last" }, { catchUp: "1d" }, 4],
  [{ catchUp: "last", overlap: "skip" }, { catchUp: "1d" }, 0],
])("created with %j and edited to %j, %i of five runs wait", async (created, edited, waiting) => {
  await using bundle = await createScheduleWorld();
  await bundle.app.schedules.create("s", { ...MINUTELY, ...created });
  await bundle.app.schedules.edit("s", edited);
  expect(await returnAfter(bundle, 5)).toBe(waiting);
});

test("the last missed run does not wait for an earlier run", async () => {
  await using bundle = await createScheduleWorld();
  await bundle.app.schedules.create("s", { ...MINUTELY, catchUp: "last" });
  await bundle.app.schedules.trigger("s");
  expect(await returnAfter(bundle, 1)).toBe(0);
  expect(bundle.skipped("s")).toEqual([[60, "overlap"]]);
});

test('a deploy that adds overlap: "skip" changes a declared schedule', async () => {
  await using bundle = await createScheduleWorld();
  for (const added of [{}, { overlap: "skip" } as const]) {
    const schedules = [defineSchedule({ name: "s", ...MINUTELY, ...added })];
    await bundle.world.app([], { schedules, beat: false });
  }
  expect(await returnAfter(bundle, 5)).toBe(0);
});

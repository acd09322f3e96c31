import { expect, test } from "vitest";
import { createWorld } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { countingTask, permitsIn } from "./support.ts";

const HOUR = 3_600_000;

/** A limit of which a worker whose clock was an hour ahead has used up all starts. */
async function setup(starts: string) {
  const world = createWorld();
  const { task, ...counts } = countingTask(world.clock, { across: "api", starts });
  const wrong = await world.app([task], {
    beat: false,
    clock: createWrongClock(world.clock, HOUR),
  });
  const worker = wrong.createWorker();
  await worker.start();
  const handles = await task.delayMany([{ tenant: "a" }, { tenant: "a" }]);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  return { world, task, worker, ...counts };
}

test("clock: a start by a clock that was ahead blocks its limit for minutes, not hours", async () => {
  const { world, task, worker, starts } = await setup("2/10s");
  await using _ = world;
  await world.drive(worker.stop());
  const app = await world.app([task]);
  await app.createWorker().start();
  const beganAt = world.clock.now();
  await world.drive((await task.delay({ tenant: "a" })).result());
  expect((starts[2] ?? 0) - beganAt).toBeGreaterThanOrEqual(10_000);
  expect((starts[2] ?? 0) - beganAt).toBeLessThan(250_000);
});

test("clock: the Beat removes starts by a clock that was ahead", async () => {
  const { world, worker } = await setup("2/10s");
  await using _ = world;
  await world.drive(worker.stop());
  const app = await world.app([]);
  expect(permitsIn(world)).toHaveLength(2);
  app.createBeat().start();
  await world.clock.advance(60_000);
  expect(permitsIn(world)).toHaveLength(2);
  await world.clock.advance(240_000);
  expect(permitsIn(world)).toEqual([]);
});

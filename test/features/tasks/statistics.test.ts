import { expect, test } from "vitest";
import { prefixRange } from "../../../src/store/range.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { readMinutes } from "../../../src/task/read/read-statistics.ts";
import { createWorld, type World } from "../../support/world.ts";

const MINUTE_MS = 60_000;
const STAT = prefixRange("stat/");

async function keysOf({ store }: World): Promise<string[]> {
  return (await store.range(STAT)).entries.map(({ key }) => key);
}

/** Runs a task once and waits for its end. */
async function runOnce(world: World, task: BaseTask<void, unknown>): Promise<void> {
  await world.drive(task.delay().then((handle) => handle.result()));
}

function defineSleeping(world: World, ms: number) {
  return defineTask({ name: "sleeping", run: () => world.clock.sleep(ms) });
}

test("statistics: a worker writes one record for each minute in which it worked", async () => {
  await using world = createWorld();
  const task = defineSleeping(world, 200);
  const app = await world.app([task]);
  const worker = app.createWorker();
  await worker.start();
  const from = world.clock.now();
  for (let minute = 0; minute < 3; minute += 1) {
    await runOnce(world, task);
    await world.clock.advance(MINUTE_MS);
  }
  await world.clock.advance(10 * MINUTE_MS);
  expect(await keysOf(world)).toHaveLength(3);
  const { kinds } = await readMinutes(world.store, from - MINUTE_MS, world.clock.now());
  expect(kinds).toMatchObject([{ queue: "default", name: "sleeping", ended: { succeeded: 3 } }]);
  expect(kinds[0]?.ran.counts.slice(0, 5)).toEqual([0, 0, 0, 3, 0]);
});

test("statistics: a worker that stops writes its last minute; one may be told to write none", async () => {
  await using world = createWorld();
  const task = defineSleeping(world, 1);
  const app = await world.app([task]);
  for (const statistics of [false, true]) {
    const worker = app.createWorker({ statistics });
    await worker.start();
    await runOnce(world, task);
    expect(await keysOf(world)).toEqual([]);
    await world.drive(worker.stop());
  }
  expect(await keysOf(world)).toHaveLength(1);
  expect(() => app.createWorker({ statistics: "no" as never })).toThrow("statistics must be true");
});

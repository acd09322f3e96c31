/** Why a worker leaves a place free while a task waits. */
import { expect, test } from "vitest";
import type { BaseTask } from "../../../src/task/define/task.ts";
import { workerKey } from "../../../src/task/keys/keyspace.ts";
import { startMortalWorker as startWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const obstaclesOf = async (world: World) => {
  const app = await world.app();
  return async () => (await world.drive(app.workers.list())).items.map(({ obstacle }) => obstacle);
};

/** Has the only task that waits killed two workers. */
async function killTwice(world: World, task: BaseTask, runs: () => boolean): Promise<void> {
  for (let lost = 0; lost < 2; lost += 1) {
    const { kill } = await startWorker(world, [task]);
    await world.until(runs);
    await kill();
  }
}

test("free slots: a worker says that it starts nothing beside a suspect, and so does 'why'", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<string>("held");
  const producer = await world.app([task], { beat: false });
  const obstacles = await obstaclesOf(world);
  await task.delay("killer", { id: "killer" });
  let lost = 0;
  await killTwice(world, task, () => calls.length > lost && ++lost > 0);
  const { worker } = await startWorker(world, [task], { concurrency: 4 });
  await world.until(() => calls.length === 3);
  await task.delay("next", { id: "next" });
  await world.until(async () => (await obstacles())[0] !== undefined);
  const says = "starts no other task alongside task killer, which was lost with 2 workers";
  expect(await obstacles()).toMatchObject([{ code: "beside-suspect", text: says }]);
  const { reasons } = await world.drive(producer.tasks.why("next"));
  expect(reasons).toEqual([
    {
      code: "held-back",
      text: `It is waiting for a worker that is allowed to start it: worker ${worker.id} ${says}`,
      remedy: "etask workers list",
      command: "etask workers list",
    },
  ]);
  calls[2]?.end.resolve("done");
  await world.until(() => calls.length === 4);
  await world.until(async () => (await obstacles())[0] === undefined);
  calls[3]?.end.resolve("done");
});

test("free slots: what a queue or a limit does not allow is told, the first of it", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  const obstacles = await obstaclesOf(world);
  await app.queues.set("default", { concurrency: 1 });
  await app.createWorker({ concurrency: 4 }).start();
  await task.delayMany([1, 2]);
  const code = async () => (await obstacles())[0]?.code;
  await world.until(async () => (await code()) === "queue-limit");
  await app.queues.pause("default");
  await world.until(async () => (await code()) === "paused");
  await app.queues.set("default", { concurrency: null });
  await app.queues.resume("default");
  await world.until(() => calls.length === 2);
  await world.until(async () => (await code()) === undefined);
  const limit = { across: "one", running: 1 };
  for (const n of [3, 4]) await task.delay(n, { limit });
  await world.until(async () => (await code()) === "limit");
  expect(calls).toHaveLength(3);
  for (const { end } of calls) end.resolve("done");
  await world.until(() => calls.length === 4);
  calls[3]?.end.resolve("done");
});

test("free slots: ordinary work is no reason to write", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  const worker = app.createWorker({ concurrency: 2, idle: false });
  await worker.start();
  await task.delayMany(Array.from({ length: 20 }, (_, n) => n));
  for (let ended = 0; ended < 20; ended += 1) {
    await world.until(() => calls.length > ended);
    await world.clock.advance(700);
    calls[ended]?.end.resolve("done");
  }
  await world.clock.advance(60_000);
  expect((await world.store.get(workerKey(worker.id ?? "")))?.version).toBe(1);
});

/** Who is blamed for a worker that is gone: only a task that may have ended it. */
import { expect, test } from "vitest";
import { unhandledErrorPart } from "../../../src/broker/moves/rescue.ts";
import { keyPresent } from "../../../src/store/part.ts";
import { inFlightRange, taskKey, workerKey } from "../../../src/task/keys/keyspace.ts";
import { decodeState } from "../../../src/task/records/decode.ts";
import { startMortalWorker as startWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

const DAY_MS = 86_400_000;

test("deploys: three that run into SIGKILL end no healthy task", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const producer = await world.app([task]);
  const handle = await producer.tasks.enqueue("held", 1);
  for (let deploy = 1; deploy <= 5; deploy += 1) {
    const { worker, kill } = await startWorker(world, [task]);
    await world.until(() => calls.length === deploy);
    worker.stop();
    await world.clock.advance(1_000);
    await kill();
  }
  const { worker } = await startWorker(world, [task]);
  await world.until(() => calls.length === 6);
  const view = await handle.state();
  expect(view).toMatchObject({ state: "running", attempt: 6, worker: worker.id });
  expect(view.attempts.map(({ outcome }) => outcome)).toEqual([
    ...Array.from({ length: 5 }, () => "shutdown"),
    "running",
  ]);
  calls.at(-1)?.end.resolve("done");
  expect(await world.drive(handle.result())).toBe("done");
  // Nothing is left of the workers that said that they stop.
  await world.until(async () => (await world.store.range(inFlightRange())).entries.length === 0);
});

test("deploys: one that runs into SIGKILL uses up no attempt of the retry policy", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held", {
    retry: { attempts: 2, backoff: "immediate" },
  });
  const producer = await world.app([task]);
  const handle = await producer.tasks.enqueue("held", 1);
  const { worker, kill } = await startWorker(world, [task]);
  await world.until(() => calls.length === 1);
  worker.stop();
  await world.clock.advance(1_000);
  await kill();
  await startWorker(world, [task]);
  await world.until(() => calls.length === 2);
  calls[1]?.end.reject(new Error("first failure"));
  await world.until(() => calls.length === 3);
  calls[2]?.end.resolve("done");
  expect(await world.drive(handle.result())).toBe("done");
});

test.each([
  ["three in a month end no healthy task", 10 * DAY_MS, "running"],
  ["three in a day end the task that they ran", DAY_MS / 4, "failed"],
  ["a clock that is set back does not make them count for ever", -10 * DAY_MS, "running"],
] as const)("lost workers: %s", async (_what, apartMs, state) => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const producer = await world.app([task], { beat: false });
  const handle = await producer.tasks.enqueue("held", 1);
  for (let lost = 0; lost < 3; lost += 1) {
    const { kill } = await startWorker(world, [task], { aheadMs: lost * apartMs });
    await world.until(() => calls.length === lost + 1);
    await kill();
  }
  await startWorker(world, [task], { aheadMs: 3 * apartMs });
  await world.until(async () => (await handle.state()).state !== "pending");
  await world.clock.advance(10_000);
  expect((await handle.state()).state).toBe(state);
});

test.each([
  ["at once", 0],
  ["after a while", 15_000],
])(
  "neighbours: of many tasks only the one fails that ends its worker %s",
  async (_when, afterMs) => {
    await using world = createWorld();
    const { task, calls } = defineHeldTask<number>("held");
    const producer = await world.app([task], { beat: false });
    const ids = Array.from({ length: 6 }, (_, n) => `t${n}`);
    for (const [n, id] of ids.entries()) await producer.tasks.enqueue("held", n, { id });
    const stateOf = async (id: string) => (await producer.backend.get(id))?.state;
    const culpritFailed = async () => (await stateOf("t3")) === "failed";
    let crashes = 0;
    for (; ; crashes += 1) {
      const before = calls.length;
      const { kill } = await startWorker(world, [task], { concurrency: 10 });
      const runs = () => calls.slice(before).some(({ ctx }) => ctx.id === "t3");
      await world.until(async () => runs() || (await culpritFailed()));
      if (!runs()) break;
      await world.clock.advance(afterMs);
      await kill();
    }
    expect(crashes).toBeLessThan(10);
    expect(await producer.backend.get("t3")).toMatchObject({ reason: "worker-lost" });
    const neighbours = ids.filter((id) => id !== "t3");
    await world.until(async () => {
      const states = await Promise.all(neighbours.map(stateOf));
      return states.every((state) => state === "running");
    });
    for (const { end } of calls) end.resolve("done");
    await world.clock.advance(1_000);
    expect(await Promise.all(neighbours.map(stateOf))).toEqual(neighbours.map(() => "succeeded"));
  },
);

test("neighbours: none counts a loss when their worker names the task that ends it", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const producer = await world.app([task], { beat: false });
  const ids = ["t0", "t1", "t2"];
  for (const [n, id] of ids.entries()) await producer.tasks.enqueue("held", n, { id });
  for (let deaths = 0; deaths < 3; deaths += 1) {
    const before = calls.length;
    const { worker, kill } = await startWorker(world, [task], { concurrency: 10 });
    const source = () => calls.slice(before).find(({ ctx }) => ctx.id === "t1");
    await world.until(() => source() !== undefined && (deaths > 1 || calls.length === before + 3));
    const state = { state: "running", attempt: 1, at: 0, worker: worker.id ?? "" } as const;
    const position = { queue: "default", priority: 5, sequence: "" };
    const alive = keyPresent(workerKey(state.worker));
    await world.store.commit([
      unhandledErrorPart(state.worker, { id: "t1", position, state }, alive),
    ]);
    await kill();
  }
  await startWorker(world, [task]);
  await world.until(async () => (await producer.backend.get("t1"))?.state === "failed");
  expect(await producer.backend.get("t1")).toMatchObject({ reason: "worker-lost" });
  for (const id of ["t0", "t2"]) {
    const entry = await world.store.get(taskKey(id, "state"));
    expect(entry && decodeState(entry.value).lost).toBeUndefined();
  }
  const keys = (await world.store.range(inFlightRange())).entries.map(({ key }) => key);
  expect(keys.filter((key) => key.endsWith("/stray"))).toEqual([]);
});

test("stop: a worker that has ended all its tasks leaves no word of it", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const { worker } = await startWorker(world, [task], { concurrency: 2 });
  await task.delayMany([1, 2]);
  await world.until(() => calls.length === 2);
  const stopped = worker.stop();
  await world.clock.advance(1_000);
  expect(
    (await world.store.range(inFlightRange(worker.id))).entries.map(({ key }) => key),
  ).toContain(`hand/${worker.id}/stopping`);
  for (const { end } of calls) end.resolve("done");
  await world.drive(stopped);
  expect((await world.store.range(inFlightRange())).entries).toEqual([]);
});

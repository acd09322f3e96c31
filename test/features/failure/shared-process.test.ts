/** What dies is a process: who is blamed if it has several workers. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import type { BaseTask } from "../../../src/task/define/task.ts";
import { inFlightRange } from "../../../src/task/keys/keyspace.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

/** A process with a worker for each queue. They start in this order, `apartMs` apart. */
async function startProcess(
  world: World,
  tasks: readonly BaseTask[],
  [first = "", ...others]: readonly string[],
  apartMs = 100,
) {
  const { app, worker, cutOff } = await startMortalWorker(world, tasks, { queues: [first] });
  const workers = [worker];
  for (const queue of others) {
    await world.clock.advance(apartMs);
    const next = app.createWorker({ leaseTtl: "5s", queues: [queue] });
    await world.drive(next.start());
    workers.push(next);
  }
  const kill = async () => {
    cutOff();
    for (const { id } of workers) await dropSessions(world, id);
  };
  return { app, workers, kill };
}

/** Loses two workers while they run the tasks of queue `a`, which makes those suspects. */
async function loseTwice(world: World, tasks: readonly BaseTask[]) {
  for (let lost = 0; lost < 2; lost += 1) {
    const { workers, kill } = await startProcess(world, tasks, ["a"]);
    await world.until(() => workers[0]?.running === 1);
    await world.clock.advance(100);
    await kill();
  }
}

/** A process that only rescues, so that the order of the starts is that of the workers. */
async function startRescuer(world: World) {
  const app = await world.app([defineHeldTask("other").task], { beat: false });
  await world.drive(app.createWorker({ queues: ["other"] }).start());
}

/** A task in queue `a` that is to become a suspect, and a task type for queue `b`. */
async function enqueueSuspect(world: World) {
  const suspect = defineHeldTask<number>("suspect", { queue: "a" });
  const fresh = defineHeldTask<number>("fresh", { queue: "b" });
  const tasks = [suspect.task, fresh.task];
  const producer = await world.app(tasks, { beat: false });
  const handle = await producer.tasks.enqueue("suspect", 1);
  return { suspect, fresh, tasks, producer, handle };
}

const ORDERS = {
  "the healthy task": () => false,
  "the poison": () => true,
  "each in turn": (crashes: number) => crashes % 2 === 0,
  "the poison, and later the healthy task": (crashes: number) => crashes < 6,
};

test.each([
  ["the poison", 1_000, 3],
  ["the healthy task", 1_000, 7],
  ["the poison", 15_000, 4],
  ["the poison", 100_000, 7],
  ["each in turn", 100_000, 7],
  ["the poison, and later the healthy task", 100_000, 9],
] as const)(
  "only the poison fails if %s starts first, and it kills after %d ms",
  async (order, afterMs, crashesExpected) => {
    await using world = createWorld();
    const healthy = defineHeldTask<number>("healthy", { queue: "a" });
    const poison = defineHeldTask<number>("poison", { queue: "b" });
    const tasks = [healthy.task, poison.task];
    const producer = await world.app(tasks, { beat: false });
    await producer.tasks.enqueue("healthy", 1, { id: "healthy" });
    await producer.tasks.enqueue("poison", 1, { id: "poison" });
    await startRescuer(world);
    const stateOf = async (id: string) => (await producer.backend.get(id))?.state;
    let crashes = 0;
    while ((await stateOf("poison")) !== "failed") {
      const queues = ORDERS[order](crashes) ? ["b", "a"] : ["a", "b"];
      const { kill } = await startProcess(world, tasks, queues);
      await world.until(() => poison.calls.length > crashes);
      await world.clock.advance(afterMs);
      await kill();
      crashes += 1;
      await world.clock.advance(3_000);
      expect(await stateOf("healthy")).toBe("pending");
    }
    expect(await producer.backend.get("poison")).toMatchObject({ reason: "worker-lost" });
    expect(crashes).toBe(crashesExpected);
    await startProcess(world, tasks, ["a", "b"]);
    await world.until(async () => (await stateOf("healthy")) === "running");
    await world.clock.advance(100);
    for (const { end } of healthy.calls) end.resolve("done");
    await world.until(async () => (await stateOf("healthy")) === "succeeded");
    await world.clock.advance(3_000);
    expect((await world.store.range(inFlightRange())).entries).toEqual([]);
  },
);

test.each([
  ["starts a task after the probation", true, "pending"],
  ["starts nothing", false, "failed"],
] as const)("a suspect is lost, and a late worker %s", async (_what, hasTask, state) => {
  await using world = createWorld();
  const { suspect, fresh, tasks, handle } = await enqueueSuspect(world);
  await startRescuer(world);
  await loseTwice(world, tasks);
  const { kill } = await startProcess(world, tasks, ["a", "b"], 30_000);
  await world.clock.advance(5_000);
  // An enqueue in the worker's own process may take its task in the same commit.
  if (hasTask) await world.drive(fresh.task.delay(1));
  await world.clock.advance(1_000);
  expect([suspect.calls.length, fresh.calls.length]).toEqual([3, hasTask ? 1 : 0]);
  await kill();
  await world.clock.advance(3_000);
  expect((await handle.state()).state).toBe(state);
});

test("an overtaken suspect is spared if its process only loses its leases", async () => {
  await using world = createWorld();
  const { suspect, fresh, tasks, producer, handle } = await enqueueSuspect(world);
  await loseTwice(world, tasks);
  const { workers } = await startProcess(world, tasks, ["a", "b"]);
  const ids = workers.map(({ id }) => id);
  await producer.tasks.enqueue("fresh", 1);
  await world.until(() => fresh.calls.length === 1);
  await Promise.all(ids.map((id) => dropSessions(world, id)));
  await world.clock.advance(1_000);
  for (const { end } of suspect.calls.slice(0, 3)) end.resolve("too late");
  await world.clock.advance(20_000);
  expect((await handle.state()).state).toBe("running");
  expect((await world.store.range(inFlightRange(ids[0]))).entries).toEqual([]);
});

test("a probation holds the other workers of its process for its time, and no other process", async () => {
  await using world = createWorld();
  const suspect = defineHeldTask<number>("suspect", { queue: "a" });
  const near = defineHeldTask<number>("near", { queue: "b" });
  const far = defineHeldTask<number>("far", { queue: "c" });
  const tasks = [suspect.task, near.task, far.task];
  const producer = await world.app(tasks, { beat: false });
  await producer.tasks.enqueue("suspect", 1);
  await loseTwice(world, tasks);
  const { workers } = await startProcess(world, tasks, ["a", "b"]);
  await startProcess(world, tasks, ["c"]);
  await world.until(() => suspect.calls.length === 3);
  await producer.tasks.enqueue("near", 1);
  await producer.tasks.enqueue("far", 1);
  await world.clock.advance(9_000);
  expect([near.calls.length, far.calls.length]).toEqual([0, 1]);
  await world.clock.advance(1_500);
  expect(near.calls).toHaveLength(1);

  for (const { end } of [...suspect.calls, ...near.calls, ...far.calls]) end.resolve("done");
  await world.clock.advance(100);
  await world.drive(Promise.all(workers.map((worker) => worker.stop())));
  expect((await world.store.range(inFlightRange(workers[0]?.id))).entries).toEqual([]);
});

test("a worker that runs until its queue is empty outwaits the probation of another", async () => {
  await using world = createWorld();
  const suspect = defineHeldTask<number>("suspect", { queue: "a" });
  const quick = defineTask({ name: "quick", queue: "b", run: (input: number) => input });
  const tasks = [suspect.task, quick];
  const producer = await world.app(tasks, { beat: false });
  await producer.tasks.enqueue("suspect", 1);
  await loseTwice(world, tasks);
  const { app } = await startProcess(world, tasks, ["a"]);
  await world.until(() => suspect.calls.length === 3);
  const handle = await producer.tasks.enqueue("quick", 1);
  await world.drive(app.createWorker({ queues: ["b"] }).runUntilEmpty());
  expect((await handle.state()).state).toBe("succeeded");
});

test("a suspect workflow does not hold the worker that its child needs", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", queue: "b", run: (_input: number) => "done" });
  let runs = 0;
  const parent = defineTask({
    name: "parent",
    queue: "a",
    run: async (_input: number, ctx) => {
      runs += 1;
      if (runs <= 2) await new Promise(() => {});
      return ctx.run(child, 1);
    },
  });
  const tasks = [parent, child];
  const producer = await world.app(tasks, { beat: false });
  const handle = await producer.tasks.enqueue("parent", 1);
  await loseTwice(world, tasks);
  await startProcess(world, tasks, ["b", "a"]);
  await world.until(() => runs > 2);
  await world.clock.advance(2_000);
  expect((await handle.state()).state).toBe("succeeded");
});

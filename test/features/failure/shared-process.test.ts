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

/** Loses two processes while they run the tasks of these queues, which makes those suspects. */
async function loseTwice(world: World, tasks: readonly BaseTask[], queues = ["a"]) {
  for (let lost = 0; lost < 2; lost += 1) {
    const { kill } = await startProcess(world, tasks, queues);
    await world.clock.advance(1_000);
    await kill();
    await world.clock.advance(3_000);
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

test("a probation holds its worker, and the suspects of the others in its process", async () => {
  await using world = createWorld();
  const first = defineHeldTask<number>("first", { queue: "a" });
  const near = defineHeldTask<string>("near", { queue: "b" });
  const far = defineHeldTask<number>("far", { queue: "c" });
  const tasks = [first.task, near.task, far.task];
  const producer = await world.app(tasks, { beat: false });
  await producer.tasks.enqueue("first", 1);
  await producer.tasks.enqueue("near", "suspect");
  await producer.tasks.enqueue("far", 1);
  await startRescuer(world);
  await loseTwice(world, tasks, ["a", "b", "c"]);
  await producer.tasks.enqueue("first", 2);
  await producer.tasks.enqueue("near", "ordinary");
  const { workers } = await startProcess(world, tasks, ["a", "b"]);
  await startProcess(world, tasks, ["c"]);
  const started = () => [first, near, far].map(({ calls }) => calls.slice(2).map((it) => it.input));
  await world.clock.advance(9_000);
  expect(started()).toEqual([[1], ["ordinary"], [1]]);
  await world.clock.advance(1_500);
  expect(started()).toEqual([[1, 2], ["ordinary", "suspect"], [1]]);

  for (const { end } of [...first.calls, ...near.calls, ...far.calls]) end.resolve("done");
  await world.clock.advance(100);
  await world.drive(Promise.all(workers.map((worker) => worker.stop())));
  expect((await world.store.range(inFlightRange(workers[0]?.id))).entries).toEqual([]);
});

test.each([
  ["a strict queue", {}],
  ["a limit", { limit: { running: 1 } }],
] as const)("no task passes a waiting suspect in %s", async (what, options) => {
  await using world = createWorld();
  const first = defineHeldTask<number>("first", { queue: "a" });
  const ordered = defineHeldTask<number>("ordered", { queue: "b", ...options });
  const tasks = [first.task, ordered.task];
  const producer = await world.app(tasks, { beat: false });
  if (what === "a strict queue") await producer.queues.set("b", { order: "strict" });
  await producer.tasks.enqueue("first", 1);
  await producer.tasks.enqueue("ordered", 1);
  await startRescuer(world);
  await loseTwice(world, tasks, ["a", "b"]);
  await producer.tasks.enqueue("ordered", 2);
  await startProcess(world, tasks, ["a", "b"]);
  await world.clock.advance(9_000);
  expect(ordered.calls).toHaveLength(2);
  await world.clock.advance(1_500);
  expect(ordered.calls.map(({ input }) => input)).toEqual([1, 1, 1]);
});

test("the workers of a process start their suspects in turn", async () => {
  await using world = createWorld();
  const started: string[] = [];
  const queues = ["a", "b", "c"];
  const run = (queue: string) => new Promise(() => started.push(queue));
  const task = defineTask({ name: "long", run });
  const producer = await world.app([task], { beat: false });
  for (const queue of [...queues, ...queues])
    await producer.tasks.enqueue("long", queue, { queue });
  await startRescuer(world);
  await loseTwice(world, [task], queues);
  started.length = 0;
  await startProcess(world, [task], queues);
  await world.clock.advance(55_000);
  expect(started).toEqual([...queues, ...queues]);
});

test.each([
  ["were not lost before", "abpm", 1_000, 7],
  ["were suspects before it came", "abpm", 1_000, 7],
  ["were suspects before it came", "pabm", 1_000, 5],
  ["were suspects before it came", "pam", 15_000, 6],
] as const)(
  "mail flows, and only the poison fails, if long tasks %s (%s, %d ms)",
  async (history, order, afterMs, crashesExpected) => {
    await using world = createWorld();
    const long = defineHeldTask<number>("long");
    const poison = defineHeldTask<number>("poison", { queue: "p" });
    const mail = defineTask({ name: "mail", queue: "m", run: (input: number) => input });
    const tasks = [long.task, poison.task, mail];
    const producer = await world.app(tasks, { beat: false });
    const healthy = [];
    for (const queue of ["a", "b"])
      healthy.push(await producer.tasks.enqueue("long", 1, { queue }));
    await startRescuer(world);
    if (history !== "were not lost before") await loseTwice(world, tasks, [...order]);
    const culprit = await producer.tasks.enqueue("poison", 1);
    let crashes = 0;
    while ((await culprit.state()).state !== "failed") {
      const { kill } = await startProcess(world, tasks, [...order]);
      while (poison.calls.length === crashes) await world.clock.advance(500);
      const sent = await producer.tasks.enqueue("mail", 1);
      await world.clock.advance(1_000);
      expect((await sent.state()).state).toBe("succeeded");
      await world.clock.advance(afterMs - 1_000);
      await kill();
      crashes += 1;
      await world.clock.advance(3_000);
    }
    for (const handle of healthy) expect((await handle.state()).state).toBe("pending");
    expect(crashes).toBe(crashesExpected);
  },
);

test("a worker that runs until its queue is empty outwaits the probation of another", async () => {
  await using world = createWorld();
  const suspect = defineHeldTask<number>("suspect", { queue: "a" });
  let runs = 0;
  const run = () => (runs++ < 2 ? new Promise(() => {}) : "done");
  const tasks = [suspect.task, defineTask({ name: "second", queue: "b", run })];
  const producer = await world.app(tasks, { beat: false });
  await producer.tasks.enqueue("suspect", 1);
  const handle = await producer.tasks.enqueue("second");
  await startRescuer(world);
  await loseTwice(world, tasks, ["a", "b"]);
  const { app } = await startProcess(world, tasks, ["a"]);
  await world.until(() => suspect.calls.length === 3);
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

// Races of a manual retry or resolve. contributing/guards.md explains these tests.
import { expect, test } from "vitest";
import { again, defineTask, FinalError, type TaskContext } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { missingHookKey } from "../../../src/task/indexes/lasting-findings.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { nodeKey } from "../../../src/task/keys/node-keys.ts";
import { removingKey, stepKey } from "../../../src/task/keys/step-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { deleting, putting } from "../../support/commit-holds.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { appWithStalledRead } from "./stalled-read.ts";

const NO_BEAT = { beat: false } as const;
const IN_AN_HOUR = { attempts: 2, delay: "1h" } as const;

function fail(): string {
  throw new FinalError("No.");
}

function defineFlow(run: (ctx: TaskContext) => unknown, name = "flow") {
  return defineTask({ name, run: (_: unknown, ctx) => run(ctx) });
}

function stateWrite(id: string) {
  return putting(taskKey(id, "state"));
}

/** Runs the first of `tasks` as `w`, as far as it gets at once. `operator` is a second app. */
async function started(world: World, tasks: readonly [RegisteredTask, ...RegisteredTask[]]) {
  const app = await world.app(tasks, NO_BEAT);
  const operator = await world.app([], NO_BEAT);
  const worker = app.createWorker({ awake: 0, queues: ["default", "other"] });
  await world.drive(worker.start());
  await world.drive(app.tasks.enqueue(tasks[0].name, null, { id: "w" }));
  await world.clock.advance(100);
  const stateOf = async (id: string) => (await app.tasks.get(id))?.state;
  const hookOf = async (id: string) => (await app.tasks.get(id))?.hook ?? expect.fail("No hook.");
  return { app, operator, worker, stateOf, hookOf };
}

test("a retry of a child's backoff runs a workflow again that has just been cancelled", async () => {
  await using world = createWorld();
  let tries = 0;
  const run = () => {
    if (++tries === 1) throw new Error("Not yet.");
  };
  const child = defineTask({ name: "child", retry: IN_AN_HOUR, run });
  const flow = defineFlow((ctx) => ctx.run(child));
  const { app, operator, worker, stateOf } = await started(world, [flow, child]);
  await world.drive(worker.stop());
  const held = await world.hold(stateWrite("w/child"), () => operator.tasks.retry("w"));
  await world.drive(app.tasks.cancel("w"));
  await held.release();
  app.createBeat().start();
  await world.drive(app.createWorker().start());
  await world.clock.advance("5s");
  expect(await stateOf("w")).toBe("succeeded");
});

test("a slow retry of many backoffs does not repeat steps that have succeeded since", async () => {
  await using world = createWorld();
  const tries = Array.from({ length: 9 }, () => 0);
  const flaky = (index: number) => () => {
    tries[index] = (tries[index] ?? 0) + 1;
    if (tries[index] === 1) throw new Error("Not yet.");
  };
  const flow = defineFlow(async (ctx) => {
    await Promise.all(tries.map((_, at) => ctx.step(`s${at}`, flaky(at), { retry: IN_AN_HOUR })));
    await ctx.sleep("rest", "2s");
  });
  const { app, operator, stateOf } = await started(world, [flow]);
  app.createBeat().start();
  const held = await world.hold(putting(stepKey("w", "s")), () => operator.tasks.retry("w"));
  await world.drive(app.tasks.retry("w"));
  await world.clock.advance("1s");
  const answer = await held.release().catch(({ code }) => code);
  await world.clock.advance("3s");
  expect(tries).toEqual(tries.map(() => 2));
  expect([answer, await stateOf("w")]).toEqual(["TASK_NOT_ENDED", "succeeded"]);
});

test("a retry lets no hook start that a cancel without undos is about to end", async () => {
  await using world = createWorld();
  let hooks = 0;
  const child = defineTask({
    name: "child",
    queue: "other",
    run: () => pauser.queues.pause("other").then(fail),
    onFailed: () => ++hooks,
  });
  const flow = defineFlow(async (ctx) => {
    await ctx.run(child).catch(() => {});
    await ctx.sleep("night", "1h");
  });
  const pauser = await world.app([], NO_BEAT);
  const { app, operator, stateOf, hookOf } = await started(world, [flow, child]);
  const hook = await hookOf("w/child");
  await world.drive(app.tasks.cancel("w"));
  await world.drive(app.queues.pause("default"));
  const retry = await world.hold(stateWrite("w"), () => operator.tasks.retry("w"));
  const cancel = await world.hold(stateWrite(hook), () =>
    pauser.tasks.cancel("w", { undo: false }),
  );
  await retry.release();
  await cancel.release();
  await world.drive(app.queues.resume("other"));
  await world.clock.advance(100);
  expect([hooks, await stateOf(hook), await stateOf("w")]).toEqual([0, "cancelled", "pending"]);
});

test("a retry that an old release has left half done is refused once a removal begins", async () => {
  await using world = createWorld();
  const one = defineTask({ name: "one", run: (n: number) => n });
  const flow = defineFlow((ctx) => ctx.map(one, [...Array(25).keys()]).then(fail));
  const { app, operator, stateOf } = await started(world, [flow, one]);
  await world.drive(app.tasks.wait("w"));
  // Before 0.5.0, a retry with another input began so.
  await world.store.commit([{ guards: [], writes: [put(removingKey("w"), encodeRecord({}))] }]);
  const retry = await world.hold(stateWrite("w"), () =>
    operator.tasks.retry("w", { input: 1, force: true }),
  );
  const removal = await world.hold(deleting(taskKey("w", "spec")), () => app.tasks.remove("w"));
  await expect(retry.release()).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  expect([await removal.release(), await stateOf("w")]).toEqual([true, undefined]);
});

test("a retry waits for the limit if its held permit has just gone to another task", async () => {
  await using world = createWorld();
  // Only in a store that knows a node may a running step keep its workflow's permit.
  await world.store.commit([{ guards: [], writes: [put(nodeKey("n"), encodeRecord({}))] }]);
  const { task: slow, calls } = defineHeldTask<string>("slow");
  let isBroken = true;
  const renew = defineTask({
    name: "renew",
    limit: { unfinished: 1 },
    async run(_: null, ctx) {
      const check = () => world.clock.sleep(10).then(() => isBroken && fail());
      await Promise.all([ctx.run(slow, ctx.id), ctx.step("check", check)]);
    },
  });
  const { app, operator, stateOf } = await started(world, [renew, slow]);
  isBroken = false;
  app.createBeat().start();
  await renew.delay(null, { id: "next" });
  const held = await world.hold(stateWrite("w"), () => operator.tasks.retry("w"));
  expect(await stateOf("next")).toBe("pending");
  calls[0]?.end.reject(new Error("Stopped."));
  await world.until(() => calls.length === 2);
  await held.release();
  await world.clock.advance("3s");
  const beside = calls.slice(1).map(({ input }) => input);
  for (const { end } of calls) end.resolve(null);
  expect(beside).toEqual(["next"]);
  await world.until(() => calls.length === 3);
  calls[2]?.end.resolve(null);
  expect(await world.drive(app.tasks.wait("w"))).toMatchObject({ state: "succeeded" });
});

test("a retry of a scheduled run keeps a pause of its schedule that overtakes it", async () => {
  await using world = createWorld();
  const { app, operator } = await started(world, [defineFlow(fail)]);
  await world.drive(app.schedules.create("nightly", { task: "flow", every: "1d" }));
  const { id } = await world.drive(app.schedules.trigger("nightly"));
  await world.drive(app.tasks.wait(id));
  const held = await world.hold(stateWrite(id), () => operator.tasks.retry(id));
  await world.drive(app.schedules.pause("nightly"));
  await held.release();
  expect((await app.schedules.get("nightly"))?.paused).toBeTruthy();
});

test("a new run goes on waiting for a missing hook that a worker has just begun", async () => {
  await using world = createWorld();
  const events: string[] = [];
  const plain = defineTask({ name: "ship", queue: "other", run: fail });
  const ship = defineTask({
    name: "ship",
    queue: "other",
    run: () => pauser.queues.pause("other").then(fail),
    onFailed: () => world.clock.sleep(3_000).then(() => events.push("refund")),
  });
  const loopOf = (child: typeof plain | typeof ship) =>
    defineTask({
      name: "loop",
      run: async (round: number | null, ctx) =>
        round ? void events.push("next round") : ctx.run(child).catch(() => again(2)),
    });
  const pauser = await world.app([], NO_BEAT);
  const { app, worker, hookOf } = await started(world, [loopOf(ship), ship]);
  const hook = await hookOf("w/ship");
  await world.drive(worker.stop());
  const deployed = await world.app([loopOf(plain), plain]);
  await world.drive(deployed.createWorker({ queues: ["default", "other"] }).start());
  await world.drive(app.queues.resume("other"));
  const held = await world.hold(putting(missingHookKey(hook)));
  await world.drive(app.createWorker({ queues: ["other"] }).start());
  await world.until(async () => (await app.tasks.get(hook))?.state === "running");
  await held.release();
  await world.until(() => events.length === 2);
  expect(events).toEqual(["refund", "next round"]);
});

/** The task `w` has failed, and so has its hook. No worker runs until `work`. */
async function withFailedHook(world: World) {
  const hook = { id: "", runs: 0 };
  const onFailed = () => ++hook.runs === 1 && fail();
  const stage = await started(world, [defineTask({ name: "pay", run: fail, onFailed })]);
  hook.id = await stage.hookOf("w");
  await world.drive(stage.worker.stop());
  const work = async () => {
    await world.drive(stage.app.createWorker().start());
    await world.clock.advance(100);
  };
  return { ...stage, hook, work };
}

test("a resolve cancels a failed hook that has just been retried", async () => {
  await using world = createWorld();
  const { app, operator, stateOf, hook, work } = await withFailedHook(world);
  const held = await world.hold(stateWrite("w"), () => operator.tasks.resolve("w", { result: 1 }));
  await world.drive(app.tasks.retry(hook.id));
  await held.release();
  const state = await stateOf(hook.id);
  await work();
  expect([state, hook.runs]).toEqual(["cancelled", 1]);
});

test("a failed hook is not retried if its task has just been resolved", async () => {
  await using world = createWorld();
  const { app, operator, hook, work } = await withFailedHook(world);
  const held = await world.hold(stateWrite(hook.id), () => operator.tasks.retry(hook.id));
  await world.drive(app.tasks.resolve("w", { result: 1 }));
  await expect(held.release()).rejects.toMatchObject({ code: "TASK_ENDED" });
  await work();
  expect(hook.runs).toBe(1);
});

test("a failed hook is not retried if its task is resolved and removed during the call", async () => {
  await using world = createWorld();
  const { app, hook, work } = await withFailedHook(world);
  const slow = await appWithStalledRead(world, "task/w#");
  const retried = slow.app.tasks.retry(hook.id).catch(({ code }) => code);
  await slow.stalled();
  await world.drive(app.tasks.resolve("w", { result: 1 }));
  await world.drive(app.tasks.remove("w"));
  slow.resume();
  const answer = await world.drive(retried);
  await work();
  expect([hook.runs, answer]).toEqual([1, "TASK_ENDED"]);
});

test("a waiting task is not resolved if its queue has just been resumed", async () => {
  await using world = createWorld();
  const flow = defineFlow(() => 1);
  const [app, operator] = [await world.app([flow], NO_BEAT), await world.app([], NO_BEAT)];
  await world.drive(app.queues.pause("default"));
  await flow.delay(null, { id: "w" });
  const held = await world.hold(stateWrite("w"), () => operator.tasks.resolve("w", { result: 2 }));
  await world.drive(app.queues.resume("default"));
  await expect(held.release()).rejects.toMatchObject({ code: "TASK_NOT_ENDED" });
  expect((await app.tasks.get("w"))?.state).toBe("pending");
});

/** The child of `w` has failed, and `w` waits in a paused queue to learn of that. */
async function withUnseenFailure(world: World) {
  const { task: child, calls } = defineHeldTask("child", { queue: "other" });
  const stage = await started(world, [defineFlow((ctx) => ctx.run(child)), child]);
  await world.drive(stage.app.queues.pause("default"));
  calls[0]?.end.reject(new FinalError("No."));
  await world.clock.advance(100);
  return stage;
}

test("a failed child is not resolved if its workflow has just been cancelled", async () => {
  await using world = createWorld();
  const { app, operator, stateOf } = await withUnseenFailure(world);
  const held = await world.hold(stateWrite("w/child"), () =>
    operator.tasks.resolve("w/child", { result: 1 }),
  );
  await world.drive(app.tasks.cancel("w"));
  await expect(held.release()).rejects.toMatchObject({ code: "TASK_ENDED" });
  expect(await stateOf("w/child")).toBe("failed");
});

test("a waiting step is not resolved if its workflow is cancelled during the call", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", queue: "unserved", run: () => 1 });
  const { app, worker } = await started(world, [defineFlow((ctx) => ctx.run(child)), child]);
  await world.drive(worker.stop());
  await world.drive(app.queues.pause("unserved"));
  const slow = await appWithStalledRead(world, "task/w/child#");
  const resolved = slow.app.tasks.resolve("w", { step: "child", result: 2 });
  await slow.stalled();
  await world.drive(app.tasks.cancel("w"));
  slow.resume();
  await expect(world.drive(resolved)).rejects.toMatchObject({ code: "TASK_ENDED" });
  expect((await app.tasks.get("w/child"))?.result).toBeUndefined();
});

test("a slow resolve does not replace the result that a nested step has got since", async () => {
  await using world = createWorld();
  const nested = defineFlow(
    async (ctx) => [await ctx.step("pay", fail), await ctx.step("ship", fail)],
    "nested",
  );
  const { app } = await started(world, [defineFlow((ctx) => ctx.run(nested, null)), nested]);
  const resolveAndWait = async (step: string, result: string) => {
    await world.drive(app.tasks.resolve("w/nested", { step, result }));
    return world.drive(app.tasks.wait("w"));
  };
  const slow = await appWithStalledRead(world, "task/w#");
  const resolved = slow.app.tasks.resolve("w/nested", { step: "pay", result: "second" });
  await slow.stalled();
  await resolveAndWait("pay", "first");
  slow.resume();
  await expect(world.drive(resolved)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  expect(await resolveAndWait("ship", "sent")).toMatchObject({ result: ["first", "sent"] });
});

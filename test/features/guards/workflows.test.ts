// Races of attempts, workflows and their steps. contributing/guards.md explains these tests.
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { cancelOrphan } from "../../../src/broker/moves/cancel.ts";
import { terminateBelow, terminatePart } from "../../../src/broker/moves/terminate.ts";
import { again, defineSignal, defineTask, FinalError } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Entry, Store } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { BaseTask } from "../../../src/task/define/task.ts";
import { ADMISSION_KEY, taskKey } from "../../../src/task/keys/keyspace.ts";
import {
  mailRange,
  mapInputsRange,
  noUndoKey,
  removingKey,
  signalIdsRange,
  stepKey,
} from "../../../src/task/keys/step-keys.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { deleting, type PartMatcher, putting, writing } from "../../support/commit-holds.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { restorable } from "../../support/restorable.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";

const go = defineSignal<string, string>("go");

/** Matches a part that gives task `id` a state with this text in it. */
function storing(id: string, text: string): PartMatcher {
  return ({ writes }) =>
    writes.some(
      (write) =>
        write.op === "put" &&
        write.key === taskKey(id, "state") &&
        Buffer.from(write.value).includes(text),
    );
}

/** A worker in a process of its own. Its workflows fall asleep at once, unless `options` differ. */
async function startWorker(world: World, tasks: readonly BaseTask[], options: WorkerOptions = {}) {
  const app = await world.app(tasks);
  await world.drive(app.createWorker({ awake: 0, ...options }).start());
  return app;
}

/** An operator's app, and a worker that `replace` kills in favour of another. */
async function startDoomedWorker(world: World, tasks: readonly BaseTask[], options = {}) {
  const { kill } = await startMortalWorker(world, tasks, { awake: 0, ...options });
  const replace = async () => {
    await kill();
    await startWorker(world, tasks, options);
  };
  return { app: await world.app(tasks), kill, replace };
}

function endOf(world: World, app: App, id: string) {
  return world.drive(app.tasks.handle(id).settle());
}

/** Frees the id of a task, whatever its state. */
async function discard(world: World, app: App, id: string): Promise<void> {
  await world.drive(app.tasks.cancel(id, { undo: false }));
  await world.drive(app.tasks.remove(id));
}

/** A cancel without undos, whose caller dies after its first commit. */
async function cancelAndDie({ store, clock }: World, id: string): Promise<void> {
  const task = await readTask(store, id);
  const part = task && (await terminatePart(store, task, { at: clock.now(), graceMs: 0 }));
  await store.commit(part ? [part] : []);
}

/** The world's store, in which `read` answers the first read of `key`. */
function withFirstRead(world: World, key: string, read: () => Promise<Entry | undefined>): Store {
  let isFirst = true;
  class FirstReadStore extends PassingStore {
    override get(wanted: string) {
      if (wanted !== key || !isFirst) return this.below.get(wanted);
      isFirst = false;
      return read();
    }
  }
  return new FirstReadStore(world.store);
}

/** Keeps the first commit that `matches`, and returns a function that sends a late copy of it. */
async function copyOf(world: World, matches: PartMatcher, start: () => Promise<unknown>) {
  const parts: Part[] = [];
  const held = await world.hold((part) => matches(part) && parts.push(part) > 0, start);
  await held.release();
  return () => world.store.commit(parts);
}

// Attempts that have lost their task

test.each([
  ["success", "succeeded", () => "stale"],
  ["failure", "failed", () => Promise.reject(new FinalError("Stale."))],
  ["retry", "scheduled", () => Promise.reject(new Error("Stale."))],
])("the late %s of a lost worker leaves the result of the next attempt", async (_, state, end) => {
  await using world = createWorld();
  const task = defineTask({
    name: "task",
    retry: { attempts: 3 },
    run: (_: null, ctx) => (ctx.attempt === 1 ? end() : "fresh"),
  });
  const { app, replace } = await startDoomedWorker(world, [task]);
  const held = await world.hold(storing("t", `"state":"${state}"`), () =>
    app.tasks.enqueue("task", null, { id: "t" }),
  );
  await replace();
  await endOf(world, app, "t");
  await held.release();
  expect(await app.tasks.get("t")).toMatchObject({ state: "succeeded", result: "fresh" });
});

test("the late progress of a lost worker does not replace that of the next attempt", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("task");
  const { app, replace } = await startDoomedWorker(world, [task]);
  await app.tasks.enqueue("task", null, { id: "t" });
  await world.until(() => calls.length === 1);
  const held = await world.hold(putting(taskKey("t", "progress")), () => calls[0]?.ctx.progress(9));
  await replace();
  await world.until(() => calls.length === 2);
  calls[1]?.ctx.progress(50);
  await world.clock.advance("1s");
  await held.release();
  expect((await app.tasks.get("t"))?.progress?.percent).toBe(50);
  for (const { end } of calls) end.resolve(null);
});

test("atMostOnce: a worker that is lost before its task begins does not run it too", async () => {
  await using world = createWorld();
  let calls = 0;
  const task = defineTask({ name: "task", atMostOnce: true, run: () => ++calls });
  const { app, replace } = await startDoomedWorker(world, [task]);
  const held = await world.hold(storing("t", '"began"'), () =>
    app.tasks.enqueue("task", null, { id: "t" }),
  );
  await replace();
  await endOf(world, app, "t");
  await held.release();
  expect(await app.tasks.get("t")).toMatchObject({ state: "succeeded", result: 1 });
  expect(calls).toBe(1);
});

test("atMostOnce: a late result is not shown at a new task with the same id", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("task", { atMostOnce: true });
  await startWorker(world, [task]);
  const app = await world.app([task]);
  await app.tasks.enqueue("task", null, { id: "t" });
  await world.until(() => calls.length === 1);
  await world.drive(app.tasks.cancel("t", { undo: false }));
  const held = await world.hold(putting(taskKey("t", "progress")), () =>
    calls[0]?.end.resolve("late"),
  );
  await world.drive(app.tasks.remove("t"));
  await app.tasks.enqueue("task", null, { id: "t", in: "1h" });
  await held.release();
  expect((await app.tasks.get("t"))?.lateResult).toBeUndefined();
});

test("a log that a lost worker sends ahead of its failure does not replace the next", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "task",
    run(_: string, ctx) {
      if (ctx.attempt > 1) return ctx.log("fresh");
      // The escaped log, the error and the hook's copy of the input do not fit into one commit.
      for (let line = 0; line < 40; line += 1) ctx.log('"'.repeat(4_000));
      throw new FinalError("x".repeat(100_000));
    },
    onFailed: () => {},
  });
  const { replace } = await startDoomedWorker(world, [task]);
  const app = await world.app([task], { payloadBytesMax: 1_048_576 });
  const isLogAlone: PartMatcher = (part) => putting("log/")(part) && !writing("task/")(part);
  const held = await world.hold(isLogAlone, () =>
    app.tasks.enqueue("task", "x".repeat(1_048_000), { id: "t" }),
  );
  await replace();
  await endOf(world, app, "t");
  await held.release();
  expect((await app.tasks.log("t")).lines.map(({ text }) => text)).toEqual(["fresh"]);
});

test("a worker that leaves a call at its agent does not revive the cancelled task", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const repair = rpcTask({ name: "repair", method: "work", agent: "a" });
  const { worker } = await fleet.startWorker([repair]);
  await fleet.startAgent("a", world.store);
  const app = await world.app([repair]);
  await world.drive(app.tasks.enqueue("repair", null, { id: "t" }));
  await fleet.begun(1);
  await world.clock.advance(100);
  const held = await world.hold(storing("t", '"running"'), () => worker.stop());
  await world.drive(app.tasks.cancel("t", { undo: false }));
  await held.release();
  expect(await app.tasks.get("t")).toMatchObject({ state: "cancelled" });
});

test("the late record of a lost worker gives no result to a new task with that id", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(order: string, ctx) {
      await ctx.step("first", () => {});
      if (order === "new") await ctx.waitFor(go);
      return ctx.step("pay", () => order);
    },
  });
  const { app, replace } = await startDoomedWorker(world, [flow]);
  const held = await world.hold(putting(stepKey("w", "pay")), () =>
    app.tasks.enqueue("flow", "old", { id: "w" }),
  );
  await discard(world, app, "w");
  await replace();
  await app.tasks.enqueue("flow", "new", { id: "w" });
  await held.release();
  await app.tasks.signal("w", go, "on");
  await world.clock.advance("1s");
  expect(await app.tasks.get("w")).toMatchObject({ state: "succeeded", result: "new" });
});

test("a workflow that is cancelled as it starts a map starts none of its tasks", async () => {
  await using world = createWorld();
  const ran: number[] = [];
  const child = defineTask({ name: "child", run: (n: number) => ran.push(n) });
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.map(child, [1, 2, 3]) });
  const { app, replace } = await startDoomedWorker(world, [flow, child]);
  const held = await world.hold(putting("task/w/"), () =>
    app.tasks.enqueue("flow", null, { id: "w" }),
  );
  await world.drive(app.tasks.cancel("w", { undo: false }));
  await replace();
  await world.clock.advance("3s");
  await held.release();
  await world.clock.advance("1s");
  expect(ran).toEqual([]);
});

test("a workflow that is cancelled during its retry does not run its failed child", async () => {
  await using world = createWorld();
  let calls = 0;
  const child = defineTask({
    name: "child",
    run() {
      calls += 1;
      throw new FinalError("No.");
    },
  });
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.run(child, undefined) });
  await startWorker(world, [flow, child]);
  const app = await world.app([flow, child]);
  await app.tasks.enqueue("flow", null, { id: "w" });
  await endOf(world, app, "w");
  const held = await world.hold(putting(taskKey("w/child", "state")), () => app.tasks.retry("w"));
  await world.drive(app.tasks.cancel("w", { undo: false }));
  await world.clock.advance("3s");
  await held.release();
  await world.clock.advance("1s");
  expect(calls).toBe(1);
  expect(await app.tasks.get("w/child")).toMatchObject({ state: "failed" });
});

/** A map that starts one task at a time, so that it reads its stored inputs back. */
function defineSlowMap(inputsOf: (input: string) => Iterable<string> | AsyncIterable<string>) {
  const gate = Promise.withResolvers<void>();
  const seen: string[] = [];
  const child = defineTask({
    name: "child",
    async run(input: string) {
      if (input === "!") throw new FinalError("No.");
      seen.push(input.charAt(0));
      await gate.promise;
    },
  });
  const flow = defineTask({
    name: "flow",
    async run(input: string, ctx) {
      await ctx.map(child, inputsOf(input), { open: 1 });
    },
  });
  return { tasks: [flow, child], gate, seen };
}

test("a lost worker that clears the half-stored inputs of a map spares the new ones", async () => {
  await using world = createWorld();
  let reads = 0;
  const { tasks, gate, seen } = defineSlowMap(async function* () {
    reads += 1;
    // The fourth input needs a second commit.
    for (const letter of "abcd") yield letter.repeat(160_000);
    if (reads === 1) await new Promise(() => {});
  });
  const { app, kill } = await startDoomedWorker(world, tasks);
  const { start } = mapInputsRange("w", "child");
  await (
    await world.hold(putting(start), () => app.tasks.enqueue("flow", "", { id: "w" }))
  ).release();
  const second = await startDoomedWorker(world, tasks);
  const held = await world.hold(deleting(start), kill);
  await second.replace();
  await world.until(() => seen.length === 1);
  await held.release();
  gate.resolve();
  expect(await endOf(world, app, "w")).toMatchObject({ state: "succeeded" });
  expect(seen).toEqual([..."abcd"]);
});

// Steps that a workflow has forgotten

test("a lost worker that deletes a forgotten map spares a new task with that id", async () => {
  await using world = createWorld();
  const { tasks, gate, seen } = defineSlowMap((input) => [...input]);
  const { app, replace } = await startDoomedWorker(world, tasks);
  await app.tasks.enqueue("flow", "!yz", { id: "w" });
  await endOf(world, app, "w");
  const held = await world.hold(deleting(mapInputsRange("w", "child").start), () =>
    app.tasks.retry("w", { input: "xyz" }),
  );
  await discard(world, app, "w");
  await replace();
  await app.tasks.enqueue("flow", "abc", { id: "w" });
  await world.until(() => seen.length === 1);
  await held.release();
  gate.resolve();
  expect(await endOf(world, app, "w")).toMatchObject({ state: "succeeded" });
  expect(seen).toEqual([..."abc"]);
});

test("a lost worker that deletes a forgotten step makes no new task repeat it", async () => {
  await using world = createWorld();
  const paid: string[] = [];
  const flow = defineTask({
    name: "flow",
    async run(order: string, ctx) {
      await ctx.step("pay", () => paid.push(order));
      return order === "old" ? again("next") : ctx.waitFor(go);
    },
  });
  const { app, replace } = await startDoomedWorker(world, [flow]);
  const held = await world.hold(deleting(stepKey("w", "pay")), () =>
    app.tasks.enqueue("flow", "old", { id: "w" }),
  );
  await discard(world, app, "w");
  await replace();
  await app.tasks.enqueue("flow", "new", { id: "w" });
  await world.clock.advance("1s");
  await held.release();
  await app.tasks.signal("w", go, "on");
  expect(await endOf(world, app, "w")).toMatchObject({ state: "succeeded" });
  expect(paid).toEqual(["old", "new"]);
});

/** A workflow whose second round forgets the child workflow `w/child`, and then stays awake. */
async function startLoopWithChild(world: World) {
  const child = defineTask({ name: "child", run: (_: null, ctx) => ctx.step("pay", () => 1) });
  const flow = defineTask({
    name: "flow",
    async run(round: number, ctx) {
      if (round > 1) return world.clock.sleep(60_000, ctx.signal);
      await ctx.run(child, null);
      return again(2);
    },
  });
  await startWorker(world, [flow, child], { drain: 0 });
  const app = await world.app([flow, child]);
  return { app, start: () => app.tasks.enqueue("flow", 1, { id: "w" }) };
}

test("a workflow that is cancelled as it forgets a child leaves that child whole", async () => {
  await using world = createWorld();
  const { app, start } = await startLoopWithChild(world);
  const held = await world.hold(putting(removingKey("w/child")), start);
  await world.drive(app.tasks.cancel("w", { undo: false }));
  await held.release();
  expect((await app.tasks.tree("w/child"))?.steps).toMatchObject([{ name: "pay" }]);
});

test("a late copy of the removal of a forgotten child leaves no key behind", async () => {
  await using world = createWorld();
  const { app, start } = await startLoopWithChild(world);
  const sendLateCopy = await copyOf(world, putting(removingKey("w/child")), start);
  await world.until(async () => (await app.tasks.get("w/child")) === undefined);
  await sendLateCopy();
  await discard(world, app, "w");
  expect(await world.store.get(removingKey("w/child"))).toBeUndefined();
});

// Children and next steps

test("a child that ends as its parent falls asleep wakes it", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", queue: "children", run: () => "done" });
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.run(child, undefined) });
  await startWorker(world, [flow, child], { queues: ["children"] });
  const app = await startWorker(world, [flow, child], { queues: ["default"], awake: "1s" });
  const held = await world.hold(storing("w/child", '"succeeded"'), () =>
    app.tasks.enqueue("flow", null, { id: "w" }),
  );
  await world.until(async () => (await app.tasks.get("w"))?.state === "scheduled");
  await held.release();
  await world.clock.advance("1s");
  expect(await app.tasks.get("w")).toMatchObject({ state: "succeeded", result: "done" });
});

test("a parent that falls asleep as its child ends goes on", async () => {
  await using world = createWorld();
  const { task: child, calls } = defineHeldTask("child", { queue: "children" });
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.run(child, undefined) });
  const app = await startWorker(world, [flow, child], { queues: ["children"] });
  await startWorker(world, [flow, child], { queues: ["default"], awake: "1s" });
  const held = await world.hold(storing("w", '"asleep"'), () =>
    app.tasks.enqueue("flow", null, { id: "w" }),
  );
  calls[0]?.end.resolve("done");
  await endOf(world, app, "w/child");
  await held.release();
  await world.clock.advance("1s");
  expect(await app.tasks.get("w")).toMatchObject({ state: "succeeded", result: "done" });
});

/** Holds the commit in which the end of one step creates the next, `w/second`. */
async function holdNextStep(world: World) {
  const add = defineTask({ name: "add", run: (n: number) => n + 1 });
  const flow = defineTask({
    name: "flow",
    run: (_: null, ctx) => ctx.run(add, ctx.run(add, 0, { as: "first" }), { as: "second" }),
  });
  await startMortalWorker(world, [flow, add], { awake: 0 });
  const app = await world.app([flow, add]);
  const held = await world.hold(putting(taskKey("w/second", "spec")), () =>
    app.tasks.enqueue("flow", null, { id: "w" }),
  );
  return { app, held };
}

test("a next step does not overwrite a task that has taken its id", async () => {
  await using world = createWorld();
  const { app, held } = await holdNextStep(world);
  await app.tasks.enqueue("add", 41, { id: "w/second", queue: "elsewhere" });
  await held.release();
  expect(await endOf(world, app, "w")).toMatchObject({
    error: { cause: { code: "STEP_MISUSED" } },
  });
  expect(await app.tasks.get("w/second")).toMatchObject({ input: 41, queue: "elsewhere" });
});

test("a next step is created although the store is too full for new tasks", async () => {
  await using world = createWorld();
  const { app, held } = await holdNextStep(world);
  await world.store.commit([{ guards: [], writes: [put(ADMISSION_KEY, Buffer.from("{}"))] }]);
  await held.release();
  expect(await endOf(world, app, "w")).toMatchObject({ state: "succeeded", result: 2 });
});

/** Two workers run the first two of a map's four tasks. Holds the progress for the first one. */
async function holdProgressOfMap(world: World) {
  const { task: child, calls } = defineHeldTask<number>("child");
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.map(child, [1, 2, 3, 4]) });
  for (const _ of [1, 2]) await startWorker(world, [flow, child], { concurrency: 1, drain: 0 });
  const app = await world.app([flow, child]);
  await app.tasks.enqueue("flow", null, { id: "w" });
  await world.until(() => calls.length === 2);
  await world.clock.advance(100);
  const held = await world.hold(putting(taskKey("w", "progress")), () => calls[0]?.end.resolve(1));
  const percent = async () => (await app.tasks.get("w"))?.progress?.percent;
  return { app, calls, held, percent };
}

test("the progress of a map counts tasks that end at once on two workers", async () => {
  await using world = createWorld();
  const { calls, held, percent } = await holdProgressOfMap(world);
  calls[1]?.end.resolve(2);
  await world.until(async () => (await percent()) === 25);
  await held.release();
  await world.clock.advance("2s");
  expect(await percent()).toBe(50);
});

test("the progress of a map stands still once its workflow is cancelled", async () => {
  await using world = createWorld();
  const { app, held, percent } = await holdProgressOfMap(world);
  await world.drive(app.tasks.cancel("w"));
  await held.release();
  await world.clock.advance("2s");
  expect(await percent()).toBe(0);
});

// Signals

test("a signalOrStart that overtakes the end of a workflow starts it again", async () => {
  await using world = createWorld();
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.waitFor(go) });
  await startWorker(world, [flow]);
  const app = await world.app([flow]);
  const send = (value: string) => flow.signalOrStart(null, go, value, { id: "w" });
  const held = await world.hold(storing("w", '"succeeded"'), () => send("first"));
  await world.drive(send("second"));
  await held.release();
  expect(await endOf(world, app, "w")).toMatchObject({ state: "succeeded", result: "second" });
});

test("a late copy of the start of a wait does not lose the signal that it has got", async () => {
  await using world = createWorld();
  const gate = Promise.withResolvers<void>();
  let hasSignal = false;
  const flow = defineTask({
    name: "flow",
    async run(_: null, ctx) {
      await ctx.step("first", () => {});
      const waiting = ctx.waitFor(go, { timeout: "10s" });
      await ctx.step("ask", () => {});
      const value = await waiting;
      hasSignal = true;
      await ctx.step("pay", () => gate.promise);
      await ctx.sleep("night", "5s");
      return value;
    },
  });
  const app = await startWorker(world, [flow], { awake: "1s" });
  const sendLateCopy = await copyOf(world, putting(stepKey("w", "go")), () =>
    app.tasks.enqueue("flow", null, { id: "w" }),
  );
  await app.tasks.signal("w", go, "yes");
  await world.until(() => hasSignal);
  await sendLateCopy();
  gate.resolve();
  await world.clock.advance("20s");
  expect(await app.tasks.get("w")).toMatchObject({ state: "succeeded", result: "yes" });
});

async function allSignals(_: unknown, ctx: TaskContext): Promise<string[]> {
  const values: string[] = [];
  for (;;) {
    const value = await ctx.waitFor(go, { timeout: "1s", as: `wait ${values.length}` });
    if (value === undefined) return values;
    values.push(value);
  }
}

test("a discarded signal that two senders repeat at once is delivered once", async () => {
  await using world = createWorld();
  const flow = defineTask({ name: "flow", run: allSignals });
  const [app, other] = [await world.app([flow]), await world.app([flow])];
  const send = ({ tasks }: App) => tasks.signal("w", go, "yes", { id: "event" });
  await app.tasks.enqueue("flow", "wrong", { id: "w" });
  await send(app);
  await app.tasks.cancel("w");
  await app.tasks.retry("w", { input: "right" });
  const held = await world.hold(deleting(mailRange("w", "go").start), () => send(app));
  await world.drive(send(other));
  await held.release();
  await startWorker(world, [flow]);
  expect(await endOf(world, app, "w")).toMatchObject({ result: ["yes"] });
});

test("the late refusal of an ask does not replace the answer of a new task", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(answers: boolean, ctx) {
      await ctx.waitFor(go);
      return answers ? ctx.answer(go, "welcome") : again(false);
    },
  });
  const { app, replace } = await startDoomedWorker(world, [flow]);
  const asking = { id: "event", timeout: "1s" } as const;
  await app.tasks.enqueue("flow", false, { id: "w" });
  const isRefusal: PartMatcher = (part) =>
    part.writes.length === 1 && putting(signalIdsRange("w").start)(part);
  const ask = () => app.tasks.handle("w").ask(go, "hello", asking);
  const held = await world.hold(isRefusal, () => ask().catch(() => {}));
  await replace();
  await discard(world, app, "w");
  await app.tasks.enqueue("flow", true, { id: "w" });
  expect(await world.drive(ask())).toBe("welcome");
  await held.release();
  expect(await world.drive(ask())).toBe("welcome");
});

test("a signal of a removed task is delivered if a restore brings that task back", async () => {
  await using world = createWorld();
  const flow = defineTask({ name: "flow", run: allSignals });
  const { decorate, mark, back } = restorable(world);
  const app = await world.app([flow], { decorate });
  await app.tasks.enqueue("flow", null, { id: "w" });
  await app.tasks.signal("w", go, "yes");
  mark();
  await app.tasks.cancel("w");
  await app.tasks.remove("w");
  await app.tasks.enqueue("flow", null, { id: "w" });
  const worker = app.createWorker({ awake: 0 });
  const held = await world.hold(deleting(mailRange("w", "go").start), () => worker.start());
  await back({ outageMs: 1 });
  await held.release();
  expect(await endOf(world, app, "w")).toMatchObject({ result: ["yes"] });
});

// Cancels

test("a cancel that overtakes the failure of an attempt leaves it no retry", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("task", { retry: { attempts: 3 } });
  await startWorker(world, [task]);
  const app = await world.app([task]);
  await app.tasks.enqueue("task", null, { id: "t" });
  await world.until(() => calls.length === 1);
  const held = await world.hold(storing("t", '"scheduled"'), () =>
    calls[0]?.end.reject(new Error("Not now.")),
  );
  await world.drive(app.tasks.cancel("t"));
  await held.release();
  expect(await app.tasks.get("t")).toMatchObject({ state: "cancelled" });
});

test("of two cancels of a running task at once, the first one's reason stays", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("task");
  const app = await startWorker(world, [task]);
  const other = await world.app([task]);
  await app.tasks.enqueue("task", null, { id: "t" });
  await world.until(() => calls.length === 1);
  const held = await world.hold(putting(taskKey("t", "cancel")), () =>
    other.tasks.cancel("t", { reason: "second" }),
  );
  await world.drive(app.tasks.cancel("t", { reason: "first" }));
  expect(await held.release()).toMatchObject({ outcome: "already-requested" });
  calls[0]?.end.reject(new Error("Stopped."));
  await endOf(world, app, "t");
  expect(await app.tasks.get("t")).toMatchObject({ cancel: { reason: "first" } });
});

test("a worker that deletes a cancel that came too late spares that of the next run", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("task");
  const first = await startDoomedWorker(world, [task]);
  const { app } = first;
  await app.tasks.enqueue("task", null, { id: "t" });
  await world.until(() => calls.length === 1);
  const ending = await world.hold(storing("t", '"failed"'), () =>
    calls[0]?.end.reject(new FinalError("No.")),
  );
  await world.drive(app.tasks.cancel("t"));
  const held = await world.hold(deleting(taskKey("t", "cancel")), () => void ending.release());
  await first.kill();
  const second = await startDoomedWorker(world, [task]);
  await world.drive(app.tasks.retry("t"));
  await world.until(() => calls.length === 2);
  await world.drive(app.tasks.cancel("t"));
  await held.release();
  await second.replace();
  await world.clock.advance("3s");
  expect(await app.tasks.get("t")).toMatchObject({ state: "cancelled" });
  expect(calls).toHaveLength(2);
});

test.each(["state", "cancel"] as const)(
  "a stale read of a parent's %s does not cancel the child of its next run",
  async (part) => {
    await using world = createWorld();
    const child = defineTask({
      name: "child",
      run: (_: null, ctx) => world.clock.sleep(2_000, ctx.signal),
    });
    const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.run(child, null) });
    const app = await startWorker(world, [flow, child], { awake: "10s" });
    const isRunning = async () => (await app.tasks.get("w/child"))?.state === "running";
    await app.tasks.enqueue("flow", null, { id: "w" });
    await world.until(isRunning);
    const { revision } = await world.drive(app.tasks.cancel("w"));
    await endOf(world, app, "w/child");
    const key = taskKey("w", part);
    const asOf = part === "cancel" ? { revision } : {};
    const { entries } = await world.store.range({ start: key, end: `${key}!` }, asOf);
    await world.drive(app.tasks.retry("w"));
    await world.until(isRunning);
    const lagging = withFirstRead(world, key, async () => entries[0]);
    await world.drive(cancelOrphan(lagging, world, "w/child"));
    expect(await endOf(world, app, "w")).toMatchObject({ state: "succeeded" });
  },
);

/** The workflow `w` has failed. After a retry it runs a child with an undo, which then waits. */
async function startFailedWorkflow(world: World) {
  const undone: string[] = [];
  const child = defineTask({
    name: "child",
    async run(_: null, ctx) {
      await ctx.step("book", () => {}, { undo: () => undone.push("book") });
      return ctx.waitFor(go);
    },
  });
  const flow = defineTask({
    name: "flow",
    async run(_: null, ctx) {
      await ctx.step("first", () => {});
      if (ctx.attempt === 1) throw new FinalError("No.");
      return ctx.run(child, null);
    },
  });
  await startMortalWorker(world, [flow, child], { awake: 0 });
  const app = await world.app([flow, child]);
  await app.tasks.enqueue("flow", null, { id: "w" });
  await endOf(world, app, "w");
  const retry = async () => {
    await world.drive(app.tasks.retry("w"));
    await world.clock.advance("1s");
  };
  return { app, retry, undone };
}

test("no undo: a cancel that a retry overtakes ends the new run", async () => {
  await using world = createWorld();
  const { app, retry } = await startFailedWorkflow(world);
  const other = await world.app();
  const held = await world.hold(putting(noUndoKey("w")), () =>
    other.tasks.cancel("w", { undo: false }),
  );
  await retry();
  expect(await held.release()).toMatchObject({ outcome: "cancelled" });
  expect(await app.tasks.get("w")).toMatchObject({ state: "cancelled" });
});

test("no undo: whoever finishes the cancel of an earlier run spares the new children", async () => {
  await using world = createWorld();
  const { app, retry } = await startFailedWorkflow(world);
  await cancelAndDie(world, "w");
  const key = taskKey("w", "state");
  const slow = withFirstRead(world, key, () => retry().then(() => world.store.get(key)));
  await terminateBelow(slow, world.clock, "w");
  expect(await app.tasks.get("w/child")).toMatchObject({ state: "scheduled" });
  await app.tasks.signal("w/child", go, "on");
  expect(await endOf(world, app, "w")).toMatchObject({ state: "succeeded", result: "on" });
});

test("no undo: whoever deletes the mark of an earlier run lets no undo of this one run", async () => {
  await using world = createWorld();
  const { app, retry, undone } = await startFailedWorkflow(world);
  await cancelAndDie(world, "w");
  await retry();
  const held = await world.hold(deleting(noUndoKey("w")), () =>
    terminateBelow(world.store, world.clock, "w"),
  );
  await cancelAndDie(world, "w");
  await held.release();
  app.createBeat().start();
  expect(await endOf(world, app, "w/child")).toMatchObject({ state: "cancelled" });
  expect(undone).toEqual([]);
});

test("no undo: a second cancel stops an undo that was retried during the first", async () => {
  await using world = createWorld();
  let undos = 0;
  const undo = () => {
    undos += 1;
    throw new FinalError("The bank refuses.");
  };
  const child = defineTask({
    name: "child",
    async run(_: null, ctx) {
      await ctx.step("charge", () => {}, { undo });
      throw new FinalError("Sold out.");
    },
  });
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.run(child, null) });
  await startMortalWorker(world, [flow, child], { awake: 0 });
  const [app, other] = [await world.app([flow, child]), await world.app()];
  await app.tasks.enqueue("flow", null, { id: "w" });
  await endOf(world, app, "w");
  await app.queues.pause("default");
  const held = await world.hold(deleting(noUndoKey("w")), () =>
    other.tasks.cancel("w", { undo: false }),
  );
  await world.drive(app.tasks.retry("w/child"));
  await cancelAndDie(world, "w");
  await held.release();
  await app.queues.resume("default");
  await endOf(world, app, "w/child");
  expect(undos).toBe(1);
});

import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { del } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { deadlineWrite } from "../../../src/task/indexes/deadline-entries.ts";
import { parseTaskKey, taskKey } from "../../../src/task/keys/keyspace.ts";
import { OVER_RANGE, treeStopKey } from "../../../src/task/keys/step-keys.ts";
import { decodeState } from "../../../src/task/records/decode.ts";
import { isFinal } from "../../../src/task/records/state.ts";
import type { StateRecord } from "../../../src/task/records/state-record.ts";
import { WITH_STEPS } from "../../../src/task/records/task-format.ts";
import { treeStopWrite } from "../../../src/task/steps/over.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Every state that a task was in, in order. */
function* statesIn(world: World): Generator<{ revision: number; id: string; state: StateRecord }> {
  for (const { revision, events } of world.storage.log) {
    for (const event of events) {
      const { id, part } = parseTaskKey(event.key) ?? {};
      if (event.type === "delete" || id === undefined || part !== "state") continue;
      yield { revision, id, state: decodeState(event.entry.value) };
    }
  }
}

/** The steps that were taken while a task above them was over. */
function startedTooLate(world: World): string[] {
  const states = new Map<string, StateRecord["state"]>();
  const late: string[] = [];
  for (const { id, state } of statesIn(world)) {
    const starts = state.state === "running" && states.get(id) !== "running";
    const above = [...states].filter(([other]) => id.startsWith(`${other}/`));
    if (starts && above.some(([, its]) => isFinal(its))) late.push(id);
    states.set(id, state.state);
  }
  return late;
}

const COUNT = 200;

/** Workflows that send mails, the first one by way of as many others as are wanted. */
function define(world: World) {
  const sent: number[] = [];
  const mail = defineTask({
    name: "mail",
    run: async (n: number, ctx) => {
      if (n < 0) throw new Error(`no address for ${n}`);
      await world.clock.sleep(1_000, ctx.signal);
      sent.push(n);
    },
  });
  const mails = Array.from({ length: COUNT }, (_, n) => n);
  const send = defineTask({
    name: "send",
    run: async (depth: number, ctx): Promise<unknown> =>
      depth > 0 ? ctx.run(send, depth - 1) : (await ctx.map(mail, mails)).count,
  });
  const race = defineTask({
    name: "race",
    run: async (_: undefined, ctx) =>
      Promise.race([ctx.map(mail, mails).then(() => "all"), ctx.sleep("soon", "3s")]),
  });
  const bounce = defineTask({
    name: "bounce",
    run: async (_: undefined, ctx) => (await ctx.map(mail, [-1, ...mails])).count,
  });
  return { sent, mail, send, race, bounce, tasks: [mail, send, race, bounce] };
}

async function open(app: App, prefix: string): Promise<number> {
  const state = ["pending", "running", "scheduled"] as const;
  return (await app.tasks.list({ prefix, state, limit: 500 })).items.length;
}

async function notes(world: World): Promise<string[]> {
  const { entries } = await world.store.range(OVER_RANGE);
  return entries.map(({ key }) => key).filter((key) => !key.endsWith("~"));
}

test.each([
  ["it is cancelled", "send", {}, (app: App) => app.tasks.cancel("x")],
  ["a step has failed", "bounce", {}, undefined],
  ["it has all that it wants", "race", {}, undefined],
  ["its time is over", "send", { totalTimeout: "3s" }, undefined],
] as const)("over: none of its steps starts once %s", async (_how, name, options, end) => {
  await using world = createWorld();
  const { sent, tasks } = define(world);
  const app = await world.app(tasks);
  await app.createWorker({ concurrency: 5 }).start();
  const handle = await app.tasks.enqueue(name, name === "send" ? 0 : undefined, {
    id: "x",
    ...options,
  });
  await world.until(() => name === "bounce" || sent.length > 0);
  await end?.(app);
  await world.drive(handle.settle());
  const before = sent.length;
  await world.until(async () => (await open(app, "x/")) === 0);
  expect(sent.length - before).toBeLessThanOrEqual(5);
  expect(startedTooLate(world)).toEqual([]);
  await world.until(async () => (await notes(world)).length === 0);
});

/** A workflow of so many levels that has begun to send, while no Beat looks after its end. */
async function sendWithoutBeat(world: World, levels: number) {
  const { sent, tasks } = define(world);
  const app = await world.app(tasks, { beat: false });
  await app.createWorker({ concurrency: 5 }).start();
  const handle = await app.tasks.enqueue("send", levels, { id: "x" });
  await world.until(() => sent.length > 0);
  return { sent, app, handle };
}

test("over: a workflow within a workflow within one begins nothing more, also without a Beat", async () => {
  await using world = createWorld();
  const { sent, handle } = await sendWithoutBeat(world, 2);
  await handle.cancel();
  const before = sent.length;
  await world.clock.advance(30_000);
  expect(sent.length - before).toBeLessThanOrEqual(5);
  expect(startedTooLate(world)).toEqual([]);
});

test("over: what runs is told to stop before the others are cancelled", async () => {
  await using world = createWorld();
  const { sent, tasks } = define(world);
  const app = await world.app(tasks);
  await app.createWorker({ concurrency: 5 }).start();
  const handle = await app.tasks.enqueue("send", 0, { id: "x" });
  await world.until(() => sent.length > 0);
  await handle.cancel();
  await world.until(async () => (await open(app, "x/")) === 0);
  const ended = [...statesIn(world)].filter(({ state }) => state.state === "cancelled");
  const told = world.storage.log.filter(({ events }) =>
    events.some(({ type, key }) => type === "put" && key.endsWith("#cancel")),
  );
  const [, firstStep] = ended;
  // The workflow itself, and its tasks that run.
  expect(told).toHaveLength(6);
  expect(told.at(-1)?.revision).toBeLessThan(firstStep?.revision ?? 0);
});

test("over: what is retried right after its cancel goes on, nothing lost and nothing twice", async () => {
  await using world = createWorld();
  const { sent, tasks } = define(world);
  const app = await world.app(tasks);
  await app.createWorker({ concurrency: 5 }).start();
  const handle = await app.tasks.enqueue("send", 1, { id: "x" });
  await world.until(() => sent.length > 0);
  await handle.cancel();
  await world.drive(handle.settle());
  await handle.retry();
  expect(await world.drive(handle.result())).toBe(COUNT);
  expect(sent.toSorted((a, b) => a - b)).toEqual(Array.from({ length: COUNT }, (_, n) => n));
});

test("over: other tasks need not wait until all steps are cancelled", async () => {
  await using world = createWorld();
  const { sent, tasks, mail } = define(world);
  const app = await world.app(tasks, { beat: false });
  const worker = app.createWorker({ concurrency: 2 });
  await worker.start();
  const handle = await app.tasks.enqueue("send", 0, { id: "x", priority: 9 });
  await world.until(() => sent.length > 0);
  await handle.cancel();
  const other = await mail.delay(1_000, { priority: 0 });
  await world.drive(other.result());
  expect(sent.length).toBeLessThan(10);
  // Each take of the steps would have been refused by itself.
  const refused = [...statesIn(world)].filter(({ state }) => state.state === "cancelled");
  expect(refused.length).toBeLessThan(COUNT / 4);
});

test("over: the next Beat goes on where one has stopped", async () => {
  await using world = createWorld();
  const { sent, tasks } = define(world);
  const app = await world.app(tasks, { beat: false });
  const worker = app.createWorker({ concurrency: 5 });
  await worker.start();
  const handle = await app.tasks.enqueue("send", 0, { id: "x" });
  await world.until(() => sent.length > 0);
  await world.drive(worker.stop());
  await handle.cancel();
  const beat = app.createBeat();
  beat.start();
  await world.until(async () => (await open(app, "x/")) < COUNT - sent.length);
  await world.drive(beat.stop());
  expect(await open(app, "x/")).toBeGreaterThan(0);
  app.createBeat().start();
  await world.until(async () => (await open(app, "x/")) === 0);
  await world.until(async () => (await notes(world)).length === 0);
});

test("over: a queue is drained although steps of an ended task wait in it, and a purge leaves them", async () => {
  await using world = createWorld();
  const { app, handle } = await sendWithoutBeat(world, 0);
  await handle.cancel();
  await world.drive(app.queues.drain("default", { timeout: "1m" }));
  expect(await app.queues.purge("default", { confirm: "default" })).toBe(0);
  await app.queues.resume("default");
  await world.clock.advance(5_000);
  expect(startedTooLate(world)).toEqual([]);
});

test("over: nobody takes such a step by hand, and why says what has ended", async () => {
  await using world = createWorld();
  const { tasks } = define(world);
  const app = await world.app(tasks, { beat: false });
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  const handle = await app.tasks.enqueue("send", 0, { id: "x" });
  await world.until(async () => (await open(app, "x/")) === COUNT);
  await world.drive(worker.stop());
  await handle.cancel();
  const last = `x/mail.00${COUNT - 1}`;
  expect(await world.drive(app.broker.dequeue(last))).toBeUndefined();
  const { reasons } = await app.tasks.why(last);
  expect(reasons).toMatchObject([
    { code: "parent-ended", text: expect.stringContaining("Task x") },
  ]);
});

test("over: it holds for a task that an older version has ended, and not for one that it has retried", async () => {
  await using world = createWorld();
  const { sent, tasks } = define(world);
  const app = await world.app(tasks, { beat: false });
  const worker = app.createWorker({ concurrency: 5 });
  await worker.start();
  const handle = await app.tasks.enqueue("send", 0, { id: "x" });
  await world.until(() => sent.length > 0);
  await world.drive(worker.stop());
  await handle.cancel();
  // It writes the entry among the deadlines alone.
  const entry = deadlineWrite(world.clock.now(), "x", WITH_STEPS);
  await app.store.commit([{ guards: [], writes: [entry, del(treeStopKey("x"))] }]);
  const beat = app.createBeat();
  beat.start();
  await world.until(async () => (await open(app, "x/")) === 0);
  await world.drive(beat.stop());
  await handle.retry();
  // It leaves the key where it is.
  await app.store.commit([{ guards: [], writes: [treeStopWrite("x", 1)] }]);
  await app.createWorker({ concurrency: 5 }).start();
  expect(await world.drive(handle.result())).toBe(COUNT);
});

test("over: nothing of it is left when a task is removed", async () => {
  await using world = createWorld();
  const { sent, tasks } = define(world);
  const app = await world.app(tasks);
  await app.createWorker({ concurrency: 5 }).start();
  const handle = await app.tasks.enqueue("send", 1, { id: "x" });
  await world.until(() => sent.length > 0);
  await handle.cancel();
  await world.until(async () => (await open(app, "x/")) === 0);
  expect(await world.drive(app.tasks.remove("x"))).toBe(true);
  await world.clock.advance(20_000);
  const { entries } = await world.store.range(prefixRange(taskKey("x", "state").slice(0, 6)));
  expect([...entries.map(({ key }) => key), ...(await notes(world))]).toEqual([]);
});

test("over: steps with limits do not start either, and keep nothing from others of their limit", async () => {
  await using world = createWorld();
  const sent: number[] = [];
  const mail = defineTask({
    name: "mail",
    limit: { running: 2 },
    run: async (n: number, ctx) => {
      await world.clock.sleep(1_000, ctx.signal);
      sent.push(n);
    },
  });
  const send = defineTask({
    name: "send",
    run: async (count: number, ctx) =>
      (
        await ctx.map(
          mail,
          Array.from({ length: count }, (_, n) => n),
        )
      ).count,
  });
  const app = await world.app([mail, send], { beat: false });
  await app.createWorker({ concurrency: 5 }).start();
  const handle = await send.delay(COUNT, { id: "x" });
  await world.until(() => sent.length > 0);
  await handle.cancel();
  const other = await mail.delay(COUNT);
  await world.drive(other.result());
  expect(sent.length).toBeLessThan(10);
  expect(startedTooLate(world)).toEqual([]);
  await handle.retry();
  expect(await world.drive(handle.result())).toBe(COUNT);
});

test("over: a cancel ends the collected failures that a retry runs again", async () => {
  await using world = createWorld();
  let calls = 0;
  const work = defineTask({
    name: "work",
    run: (_: number) => (++calls === 1 ? Promise.reject(new Error("down")) : snooze("1m")),
  });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const { failed } = await ctx.map(work, [1], { failures: "collect" });
      if (failed > 0) throw new Error("One has failed.");
    },
  });
  const app = await world.app([work, flow]);
  await app.createWorker({ awake: "1h" }).start();
  const task = await flow.delay(undefined, { id: "f" });
  await world.drive(task.settle());
  await task.retry();
  await world.until(() => calls === 2);
  await world.drive(app.tasks.cancel("f"));
  await world.clock.advance("2m");
  expect(await app.tasks.get("f/work.00000")).toMatchObject({ state: "cancelled" });
  expect(calls).toBe(2);
});

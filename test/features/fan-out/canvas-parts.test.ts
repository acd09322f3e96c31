import { expect, test } from "vitest";
import { z } from "zod";
import { hash } from "../../../src/base/values/hash.ts";
import { chain, each, group } from "../../../src/canvas/index.ts";
import { batched } from "../../../src/task/define/batch.ts";
import type { BaseTask } from "../../../src/task/define/task.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask } from "../limits/support.ts";

const inc = defineTask({ name: "inc", run: (n: number) => n + 1 });
const other = defineTask({ name: "other", run: () => 1 });

/** Fails twice, and then returns its input. */
const flaky = () =>
  defineTask({
    name: "flaky",
    run: (n: number, ctx) => {
      if (ctx.attempt < 3) throw new Error("again");
      return n;
    },
  });
const often = { attempts: 5, delay: "10ms" } as const;

test("canvas parts: derived ones are enqueued, retried and stopped as they say", async () => {
  await using world = createWorld();
  const base = flaky();
  const where = defineTask({ name: "where", run: (_: number, ctx) => ctx.queue });
  const slow = defineTask({
    name: "slow",
    run: (_: unknown, { signal }) =>
      new Promise<void>((_, fail) => signal.addEventListener("abort", () => fail(signal.reason))),
  });
  const app = await world.app([base, where, slow]);
  await app.createWorker({ queues: ["default", "quick"] }).start();
  const tried = base.derive({ retry: often });
  const there = chain(tried, where.derive({ queue: "quick" }));
  expect(await world.drive((await there.delay(1)).result())).toBe("quick");
  expect(await world.drive((await each(tried).delay([1, 2])).result())).toEqual([1, 2]);
  expect(await world.drive((await group({ _a: tried }).delay(1)).result())).toEqual({ _a: 1 });
  const late = group({ slow: slow.derive({ timeout: "1s" }) });
  const since = world.clock.now();
  expect(await world.drive((await late.delay(1)).settle())).toMatchObject({ state: "failed" });
  expect(world.clock.now() - since).toBeLessThan(20_000);
});

test("canvas parts: limits and idle parts hold, also if a worker without them plays it", async () => {
  await using world = createWorld();
  const { task, most } = countingTask(world.clock, { running: 1 });
  const calm = defineTask({ name: "calm", when: "idle", preempt: true, run: (_: number) => 1 });
  const [call, idle] = [task.derive({ queue: "api" }), calm.derive({ queue: "api" })];
  const api = await world.app([call, idle]);
  await api.createWorker({ queues: ["api"], concurrency: 10, idle: false }).start();
  await (await world.app([other])).createWorker().start();
  const orders = await group({ a: call, b: call, c: call }).delay({ tenant: "x" });
  await world.drive(orders.result());
  expect(most.get("x")).toBe(1);
  const waiting = await group({ idle }).delay(1);
  const part = () => api.tasks.get(`${waiting.id}/idle.calm`);
  await world.until(async () => (await part()) !== undefined);
  expect(await part()).toMatchObject({ when: "idle", preempt: true, queue: "api" });
});

test("canvas parts: a limit for each customer needs a worker that knows the part", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { task, most } = countingTask(world.clock, { key: byTenant, running: 1 });
  const call = task.derive({ queue: "api" });
  await (await world.app([call])).createWorker({ queues: ["api"], concurrency: 10 }).start();
  // Serves the queue of the part as well, but leaves it to the other one.
  await (await world.app([other])).createWorker({ queues: ["default", "api"] }).start();
  const same = defineTask({
    name: "same",
    queue: "api",
    run: (order: { tenant: string }) => order,
  });
  await (await world.app([same])).createWorker({ queues: ["api"] }).start();
  const orders = await chain(same, group({ a: call, b: call, c: call })).delay({ tenant: "x" });
  await world.drive(orders.result());
  expect(most.get("x")).toBe(1);
  const list = each(call);
  await world.drive((await list.delay([{ tenant: "x" }, { tenant: "x" }])).result());
  expect(most.get("x")).toBe(1);
});

test.each([
  ["that knows the parts", "that does not"],
  ["that does not know the parts", "that does"],
])(
  "canvas parts: a canvas begun by a worker %s is continued by one %s",
  { tags: "long" },
  async (first) => {
    await using world = createWorld();
    let fails = true;
    const call = defineTask({
      name: "call",
      queue: "api",
      limit: { key: String, unfinished: 1 },
      run: (n: number) => {
        if (fails) throw new Error("not yet");
        return n;
      },
    });
    const pair = defineTask({ name: "pair", run: (n: number) => [n, n + 1] });
    const api = await world.app([call, pair]);
    await api.createWorker({ queues: ["api"] }).start();
    const knowing = (await world.app([call, pair])).createWorker();
    const other = (await world.app([pair])).createWorker();
    const [before, after] = first === "that knows the parts" ? [knowing, other] : [other, knowing];
    await before.start();
    const one = await group({ call }).delay(1);
    const more = await chain(pair, each(call)).delay(1);
    const ends = await world.drive(Promise.all([one.settle(), more.settle()]));
    expect(ends.map(({ state }) => state)).toEqual(["failed", "failed"]);
    await world.drive(before.stop());
    fails = false;
    await after.start();
    await world.drive(Promise.all([one.retry(), more.retry()]));
    expect(await world.drive(one.result())).toEqual({ call: 1 });
    expect(await world.drive(more.result())).toEqual([1, 2]);
  },
);

test("canvas parts: one waits until a worker knows it, and why says so", async () => {
  await using world = createWorld();
  const call = defineTask({ name: "call", limit: { key: String, running: 1 }, run: (n) => n });
  const app = await world.app([inc]);
  const worker = app.createWorker();
  await worker.start();
  await world.app([inc, call]);
  const task = await chain(inc, call).delay(1);
  const part = `${task.id}/2.call`;
  await world.until(async () => (await app.tasks.get(part)) !== undefined);
  const [reason] = (await app.tasks.why(part)).reasons;
  expect(reason?.text).toMatch(/No worker on queue default knows the task call/);
  // Every worker knows a canvas.
  await app.queues.pause("default");
  const waiting = await chain(inc, inc).delay(1);
  expect((await app.tasks.why(waiting.id)).reasons.map(({ code }) => code)).toEqual(["paused"]);
  await app.queues.resume("default");
  await (await world.app([call])).createWorker().start();
  expect(await world.drive(task.result())).toBe(2);
});

test("canvas parts: retry, timeout and when of a canvas hold for parts without their own", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const base = flaky();
  const pair = chain(base, inc);
  const flow = defineTask({
    name: "flow",
    run: (n: number, ctx) => ctx.run(pair, n, { retry: often }),
  });
  const app = await world.app([base, inc, flow]);
  await app.createWorker().start();
  const end = async (task: BaseTask<number, number>, options = {}) =>
    world.drive((await task.delay(1, options)).settle());
  expect(await end(pair)).toMatchObject({ state: "failed" });
  expect(await end(pair, { retry: often })).toEqual({ state: "succeeded", result: 2 });
  expect(await end(pair.derive({ retry: often }))).toEqual({ state: "succeeded", result: 2 });
  expect(await end(chain(pair.derive({ retry: often }), inc))).toMatchObject({ result: 3 });
  expect(await end(flow)).toEqual({ state: "succeeded", result: 2 });
  const idle = await group({ inc }).delay(1, { when: "idle" });
  await world.drive(idle.result());
  expect((await app.tasks.get(`${idle.id}/inc.inc`))?.when).toBe("idle");
  const once = chain(base.derive({ retry: { attempts: 1 } }), inc);
  expect(await end(once, { retry: often })).toMatchObject({ state: "failed" });
  await app.schedules.create("nightly", { task: pair, input: 1, every: "1h", retry: often });
  await world.drive(app.schedules.trigger("nightly"));
  const runs = async () => (await app.tasks.list({ prefix: "nightly", state: "succeeded" })).items;
  await world.until(async () => (await runs()).some(({ result }) => result === 2));
});

test("canvas parts: the input is checked when it is enqueued, wherever it goes", async () => {
  await using world = createWorld();
  const page = defineTask({
    name: "page",
    input: z.object({ url: z.string() }),
    run: ({ url }) => url.length,
  });
  const app = await world.app([page, inc]);
  const refused = (message: RegExp) => ({
    code: "INVALID_INPUT",
    message: expect.stringMatching(message),
  });
  const wrong = { url: 1 } as never;
  for (const task of [
    chain(page, inc),
    group({ a: inc, page }),
    chain(group({ page }), inc as never),
  ]) {
    await expect(task.delay(wrong)).rejects.toMatchObject(refused(/url: /));
  }
  await expect(each(page).delay([{ url: "a" }, wrong])).rejects.toMatchObject(refused(/1\.url: /));
  await expect(each(inc).delay(1 as never)).rejects.toMatchObject(refused(/a list of inputs/));
  const options = { task: chain(page, inc), input: wrong, every: "1h" } as const;
  await expect(app.schedules.create("s", options)).rejects.toMatchObject(refused(/url: /));
  expect((await app.tasks.list()).items).toEqual([]);
});

test("canvas: derived with a name it is a task of the app, without one a canvas", async () => {
  await using world = createWorld();
  const base = flaky();
  const twice = chain(base, inc).derive({ name: "twice", retry: often, queue: "quick" });
  const urgent = chain(inc, inc)
    .derive({ priority: 8 })
    .derive({ unique: (n: number) => `n${n}` });
  const listed = [chain(inc, inc), chain(inc, inc, inc)];
  const app = await world.app([base, inc, twice, ...listed]);
  await app.createWorker({ queues: ["default", "quick"] }).start();
  const task = await twice.delay(1);
  expect(await app.tasks.get(task.id)).toMatchObject({ name: "twice", queue: "quick" });
  expect(await world.drive(task.result())).toBe(2);
  expect(await world.drive((await chain(inc, twice).delay(1)).result())).toBe(3);
  const first = await urgent.delay(1);
  expect((await urgent.delay(1)).id).toBe(first.id);
  expect((await first.state()).priority).toBe(8);
  expect(await world.drive(first.result())).toBe(3);
});

test("canvas: older versions store the same, and find the same unique tasks", async () => {
  await using world = createWorld();
  const calm = defineTask({ name: "calm", when: "idle", run: (n: number) => n });
  const app = await world.app([inc, calm]);
  const plain = { chain: [{ task: "inc" }, { task: "inc", queue: "quick", priority: 9 }] };
  const task = await chain(inc, inc.derive({ priority: 9, queue: "quick" })).delay(1);
  expect((await app.tasks.get(task.id))?.input).toEqual({ plan: plain, input: 1 });
  const before = { chain: [{ task: "inc" }, { task: "calm" }] };
  const idle = await chain(inc, calm).delay(1, { unique: "7" });
  const key = `${hash(JSON.stringify(before)).toString(36)}/7`;
  expect((await app.tasks.get(idle.id))?.unique).toBe(key);
});

test("canvas: what cannot be is refused at once, and says what to do", async () => {
  await using world = createWorld();
  await world.app([inc, other]);
  const pair = chain(inc, inc);
  expect(() => pair.derive({ run: () => 1 })).toThrow("needs a name");
  expect(() => pair.derive({ isolate: "thread" })).toThrow("cannot run isolated");
  expect(() => pair.derive({ retry: { backoff: () => 1 } })).toThrow("retry.backoff");
  expect(() => each(inc.derive({ isolate: "thread" }), { chunk: 2 })).toThrow(
    "Remove the chunk option",
  );
  const keyed = inc.derive({ limit: { key: String, running: 1 } });
  expect(() => each(keyed, { chunk: 2 })).toThrow("Remove the chunk option");
  await expect(chain(inc, keyed).delay(1)).rejects.toThrow("function in limit.key");
  await expect(chain(inc, inc.derive({ run: () => 7 })).delay(1)).rejects.toThrow(
    "a different run",
  );
  const many = batched(inc, { size: 2, wait: "1s" }, (inputs) => inputs);
  await expect(chain(inc, many).delay(1)).rejects.toMatchObject({ code: "TASK_UNBOUND" });
  expect(() => chain(pair.derive({ queue: "quick" }), inc)).toThrow("cannot have its own queue");
});

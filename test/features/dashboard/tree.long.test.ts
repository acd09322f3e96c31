/** The steps of a task: when each began and ended, and what is told of them to whom. */
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import type { TreeAnswer } from "../../../src/client/tree-answer.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { holdStore } from "../../support/held-store.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { makeSandbox } from "../cli/command.ts";
import { type Served, serveDashboard } from "./support.ts";

const approved = defineSignal("approved");

test("tree: each step says when it began and when it was over", async () => {
  await using world = createWorld();
  const { clock } = world;
  const wait = defineTask({ name: "wait", run: (ms: number) => clock.sleep(ms) });
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      await ctx.step("reserve", () => clock.sleep(1_000));
      await ctx.waitFor(approved);
      await ctx.all([ctx.run(wait, 5_000, { as: "long" }), ctx.run(wait, 2_000, { as: "short" })]);
      await ctx.sleep("a while", "10m");
    },
  });
  const app = await world.app([order, wait]);
  await app.createWorker().start();
  const handle = await order.delay(undefined, { id: "o1" });
  await world.until(async () => {
    const task = await handle.state();
    return task.asleep === true && task.waitsFor === "approved";
  });
  const before = await app.tasks.tree("o1");
  expect(before?.steps).toMatchObject([
    { name: "reserve", kind: "function", state: "done" },
    { name: "approved", kind: "signal", state: "open", endedAt: undefined },
  ]);
  await clock.advance(60_000);
  await handle.signal(approved);
  await world.drive(handle.result());
  const { steps = [], task } = (await app.tasks.tree("o1")) ?? {};
  expect(steps.map(({ name, at, endedAt }) => [name, secondsBetween(at, endedAt)])).toEqual([
    ["reserve", 1],
    // It was awake for five seconds.
    ["approved", 65],
    ["long", 5],
    ["short", 2],
    ["a while", 600],
  ]);
  expect(secondsBetween(steps.at(-1)?.endedAt, task?.finishedAt)).toBe(0);
});

test("tree: what begins at once is in the order in which the handler asked for it", async () => {
  await using world = createWorld();
  const part = defineTask({ name: "part", run: () => {} });
  const whole = defineTask({
    name: "whole",
    run: async (names: readonly string[], ctx) => {
      await ctx.all(names.map((as) => ctx.run(part, undefined, { as })));
    },
  });
  const app = await world.app([whole, part]);
  await app.createWorker({ concurrency: 1 }).start();
  const names = ["part-9", "part-10", "a", "part-8"];
  await world.drive((await whole.delay(names, { id: "w" })).result());
  expect((await app.tasks.tree("w"))?.steps.map(({ name }) => name)).toEqual(names);
});

function secondsBetween(from: Date | undefined, to: Date | undefined): number {
  return Math.round(((to?.getTime() ?? 0) - (from?.getTime() ?? 0)) / 1_000);
}

test("tree: of a task without steps nothing is read but itself", async () => {
  await using world = createWorld();
  const held = holdStore(TroubledStore);
  const app = await world.app([], { decorate: held.decorate, beat: false });
  await app.tasks.enqueue("x", 1, { id: "node-7" });
  for (let n = 0; n < 200; n += 1) await app.tasks.enqueue("x", n, { id: `node-7/${n}` });
  const before = held.store.entriesRead;
  expect((await app.tasks.tree("node-7"))?.steps).toEqual([]);
  expect(held.store.entriesRead - before).toBeLessThan(5);
});

const secret = "4242 4242";
const pick = defineTask({
  name: "pick",
  run: (n: number) => {
    if (n % 10 === 3) throw new Error(`${secret} lacks ${n}`);
  },
});
const pay = defineTask({
  name: "pay",
  retry: { attempts: 1 },
  run: async (_: unknown, ctx) => {
    await ctx.map(pick, Array(40).keys(), { failures: "collect" });
    await ctx.step("charge", () => {
      throw new Error(`the card ${secret}`);
    });
  },
});

test("tasks tree: the command says how long a step took, and how many tasks it was", async () => {
  await using sandbox = await makeSandbox();
  {
    await using app = await createApp({ store: sandbox.store, tasks: [pay, pick], logger: false });
    await app.createWorker().start();
    await (await pay.delay(undefined, { id: "p1" })).settle();
  }
  const { stdout, stderr } = await sandbox.etask("tasks", "tree", "p1");
  const lines = stdout
    .replace(/\d+m?s/g, "1ms")
    .replaceAll(", 1ms in the queue", "")
    .split("\n");
  expect(
    lines.filter((line) => /^\S+ \w+ /.test(line)),
    stderr,
  ).toEqual([
    "├─ pick  done after 1ms: 36 succeeded, 4 failed",
    `└─ charge  failed after 1ms: Error: the card ${secret}`,
  ]);
  expect(lines[2]).toBe(`│  ├─ pick.00003  failed after 1ms: Error: ${secret} lacks 3`);
});

async function treeOf({ url }: Served, query: string): Promise<TreeAnswer> {
  const response = await fetch(`${url}api/tree?${query}`);
  expect(response.status, await response.clone().text()).toBe(200);
  return (await response.json()) as TreeAnswer;
}

test("dashboard: a tree has counts and a few examples of many, as of any revision", async () => {
  await using served = await serveDashboard([pay, pick]);
  await served.app.createWorker().start();
  const handle = await pay.delay(undefined, { id: "p1" });
  await handle.settle();
  const { task, steps, partial, revision } = await treeOf(served, "id=p1");
  expect([task.state, partial]).toEqual(["failed", false]);
  expect(steps).toMatchObject([
    { name: "pick", kind: "tasks", state: "done", counts: { succeeded: 36, failed: 4 } },
    { name: "charge", kind: "function", state: "failed", error: `Error: the card ${secret}` },
  ]);
  const examples = steps[0]?.tasks.map(({ task: { id, state } }) => `${id} ${state}`);
  expect(examples).toHaveLength(5);
  expect(examples?.slice(0, 4)).toEqual(["03", 13, 23, 33].map((n) => `p1/pick.000${n} failed`));
  await served.app.tasks.remove("p1");
  expect(await treeOf(served, `id=p1&at=${revision}`)).toMatchObject({ task, steps, revision });
  // Whoever asks again within a second gets what was read before.
  await expect.poll(async () => (await fetch(`${served.url}api/tree?id=p1`)).status).toBe(404);
  expect((await fetch(`${served.url}api/tree?id=no%20id`)).status).toBe(400);
});

test("dashboard: who may not see payloads, or not all of them, sees none in a tree", async () => {
  let rights: readonly "read"[] | "all" = ["read"];
  await using served = await serveDashboard([pay, pick], {
    authorize: () => rights,
    redact: (task) => ({
      ...task,
      error: task.error && { name: "Error", message: task.error.message.replace(secret, "…") },
    }),
  });
  await served.app.createWorker().start();
  await (await pay.delay(undefined, { id: "p1" })).settle();
  const read = await treeOf(served, "id=p1");
  expect(read.steps.map(({ error }) => error)).toEqual([undefined, "Error"]);
  expect(read.steps[0]?.tasks[0]?.task.error).toBe("Error");
  rights = "all";
  const all = await treeOf(served, "id=p1");
  expect(all.steps.map(({ error }) => error)).toEqual([undefined, "Error: the card …"]);
  expect(all.steps[0]?.tasks[0]?.task.error).toBe("Error: … lacks 3");
  rights = [];
  expect((await fetch(`${served.url}api/tree?id=p1`)).status).toBe(403);
});

test("dashboard: of a tree with too many steps those near its root are told", async () => {
  const part = defineTask({
    name: "part",
    run: async (count: number, ctx) => {
      await ctx.all(Array.from({ length: count }, (_, n) => ctx.step(`s${n}`, () => n)));
    },
  });
  const whole = defineTask({
    name: "whole",
    run: async (count: number, ctx) => {
      await ctx.all(["a", "b", "c"].map((as) => ctx.run(part, count, { as })));
    },
  });
  await using served = await serveDashboard([part, whole]);
  await served.app.createWorker().start();
  await (await whole.delay(900, { id: "w" })).result();
  const { steps, partial } = await treeOf(served, "id=w");
  expect(partial).toBe(true);
  expect(steps.map(({ tasks }) => tasks[0]?.steps.length)).toEqual([900, 900, 0]);
});

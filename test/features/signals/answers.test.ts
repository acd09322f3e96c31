import { expect, test } from "vitest";
import { again } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import { createWorld, type World } from "../../support/world.ts";

const add = defineSignal<string, number | string>("add");

const cart = defineTask({
  name: "cart",
  async run(count: number, ctx) {
    for (let n = count; ; n += 1) {
      ctx.progress({ items: n });
      const item = await ctx.waitFor(add, { as: `add ${n}` });
      if (item === "end") return n;
      if (item === "again") return again(n);
      if (item === "twice") ctx.answer(add, 0);
      const wrong = item === "bad" ? new RangeError("sold out") : undefined;
      ctx.answer(add, wrong ?? (item === "huge" ? "x".repeat(300_000) : n + 1));
    }
  },
});

async function started(world: World, awake: number) {
  const app = await world.app([cart]);
  await app.createWorker({ awake }).start();
  return cart.delay(0);
}

test.each([0, 5_000])("ask: each sender gets its own answer (awake %d ms)", async (awake) => {
  await using world = createWorld();
  const task = await started(world, awake);
  const ask = (item: string, id?: string) => task.ask(add, item, id ? { id } : {});
  expect(await world.drive(ask("a", "first"))).toBe(1);
  await task.signal(add, "plain");
  expect((await world.drive(Promise.all([ask("b"), ask("c")]))).sort()).toEqual([3, 4]);
  expect(await world.drive(ask("a", "first"))).toBe(1);
  const refused = { code: "SIGNAL_REFUSED", cause: { name: "RangeError", message: "sold out" } };
  await expect(world.drive(ask("bad"))).rejects.toMatchObject(refused);
  await expect(world.drive(ask("again"))).rejects.toThrow("started over without answering");
  expect(await world.drive(ask("d"))).toBe(6);
  await world.clock.advance(10_000);
  expect((await task.state()).progress?.detail).toEqual({ items: 6 });
  await expect(world.drive(ask("end"))).rejects.toMatchObject({ code: "TASK_ENDED" });
  expect(await world.drive(ask("a", "first"))).toBe(1);
});

test("ask: after a timeout the signal stays, and its id fetches the answer", async () => {
  await using world = createWorld();
  const app = await world.app([cart]);
  const task = await cart.delay(0);
  const ask = () => world.drive(app.tasks.ask(task.id, "add", "a", { id: "x", timeout: "1s" }));
  await expect(ask()).rejects.toMatchObject({ code: "WAIT_TIMEOUT" });
  await app.createWorker().start();
  expect(await ask()).toBe(1);
  expect(await world.drive(task.ask(add, "b"))).toBe(2);
});

test.each([
  ["huge", /answer of signal add.*payloadBytesMax/s],
  ["twice", /has been answered already. Call ctx.answer once/],
])("ask: an answer that is %s fails the workflow, and names the fix", async (item, message) => {
  await using world = createWorld();
  const task = await started(world, 0);
  await task.signal(add, item);
  await expect(world.drive(task.result())).rejects.toThrow(message);
});

test("ask: runHandler runs a handler that answers", async () => {
  expect(await runHandler(cart, 0, { steps: { "add 0": "tea", "add 1": "end" } })).toBe(1);
});

test("progress: a detail alone keeps the percentage", async () => {
  await using world = createWorld();
  const job = defineTask({
    name: "job",
    run: async (_: undefined, ctx) => {
      ctx.progress(40);
      ctx.progress("packing");
      await ctx.waitFor(add);
    },
  });
  const app = await world.app([job]);
  await app.createWorker().start();
  const task = await job.delay(undefined);
  await world.clock.advance(10_000);
  expect((await task.state()).progress).toMatchObject({ percent: 40, detail: "packing" });
});

import { expect, test } from "vitest";
import { defineSignal } from "../../../src/task/define/signal.ts";
import type { StepFailedError } from "../../../src/task/define/steps.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { runHandler } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

interface Order {
  readonly total: number;
}

const charge = defineTask({ name: "charge", run: (order: Order) => ({ paid: order.total }) });
const pack = defineTask({ name: "pack", run: () => ({ box: 7 }) });

test("steps: functions happen once, in whatever attempt", async () => {
  await using world = createWorld();
  const calls: string[] = [];
  const task = defineTask({
    name: "order",
    retry: { attempts: 3, backoff: "immediate" },
    run: async (_: unknown, ctx) => {
      calls.push("begin");
      const one = await ctx.step("one", () => {
        calls.push("one");
        return { at: new Date(0) };
      });
      const two = await ctx.step("two", async () => {
        calls.push("two");
        return calls.length;
      });
      if (ctx.attempt === 1) throw new Error("not yet");
      return { one, two };
    },
  });
  await (await world.app([task])).createWorker().start();
  const result = await world.drive((await task.delay(undefined)).result());
  expect(result).toEqual({ one: { at: "1970-01-01T00:00:00.000Z" }, two: 3 });
  expect(calls).toEqual(["begin", "one", "two", "begin"]);
});

const STATE = Symbol("state");

class Invoice {
  readonly id = 7n;
  readonly at = new Date(0);
  readonly [STATE] = "saved";
  readonly reload = () => this;
}
const STORED = { id: "7", at: "1970-01-01T00:00:00.000Z" };

test("steps: an instance is the same plain value in the first run, a replay and an undo", async () => {
  await using world = createWorld();
  const seen: unknown[] = [];
  const save = defineTask({ name: "save", run: () => new Invoice() });
  const task = defineTask({
    name: "order",
    retry: { attempts: 2, backoff: "immediate" },
    run: async (_: unknown, ctx) => {
      const undo = (saved: unknown) => seen.push(saved);
      seen.push(await ctx.step("step", () => new Invoice(), { undo }));
      if (ctx.attempt === 2) seen.push(await ctx.run(save));
      throw new Error("out of stock");
    },
  });
  const app = await world.app([task, save]);
  await app.createWorker({ awake: "1h" }).start();
  await expect(world.drive((await task.delay(undefined)).result())).rejects.toThrow("out of stock");
  expect(seen.length).toBeGreaterThanOrEqual(4);
  expect(seen).toStrictEqual(seen.map(() => STORED));
  await expect(save.delay(new Invoice() as never)).rejects.toMatchObject({ code: "NOT_JSON" });
});

test("steps: runHandler converts results as a worker does", async () => {
  const task = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => [await ctx.step("given", () => ({})), new Invoice()],
  });
  const steps = { given: new Invoice() };
  expect(await runHandler(task, undefined, { steps })).toStrictEqual([STORED, STORED]);
});

test("steps: a task waits for others without holding a place", async () => {
  await using world = createWorld();
  const order = defineTask({
    name: "order",
    run: async (input: Order, ctx) => {
      const paying = ctx.run(charge, input);
      const packing = ctx.run(pack);
      const { paid, packed } = await ctx.all({ paid: paying, packed: packing });
      return { ...paid, ...packed };
    },
  });
  const app = await world.app([order, charge, pack]);
  await app.createWorker({ concurrency: 1 }).start();
  const handle = await order.delay({ total: 5 }, { id: "o1" });
  expect(await world.drive(handle.result())).toEqual({ paid: 5, box: 7 });
  const { items } = await world.drive(app.tasks.list({ prefix: "o1" }));
  expect(items.map(({ id, state }) => [id, state])).toEqual([
    ["o1", "succeeded"],
    ["o1/charge", "succeeded"],
    ["o1/pack", "succeeded"],
  ]);
});

test("steps: it sleeps for days, and goes on where it was", { tags: "long" }, async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "late",
    run: async (_: unknown, ctx) => {
      const begun = await ctx.step("begin", () => world.clock.now());
      await ctx.sleep("until then", "50m");
      return world.clock.now() - begun;
    },
  });
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay(undefined);
  await world.until(async () => (await handle.state()).state === "scheduled");
  expect(await handle.state()).toMatchObject({ attempt: 0, waitsFor: "until then" });
  const slept = await world.drive(handle.result());
  expect(slept).toBeGreaterThanOrEqual(3_000_000);
  expect(slept).toBeLessThan(3_001_000);
});

test("steps: a signal counts whenever it was sent", async () => {
  await using world = createWorld();
  const approved = defineSignal<{ by: string }>("approved");
  const task = defineTask({
    name: "approval",
    run: async (_: unknown, ctx) => [
      await ctx.waitFor(approved),
      await ctx.waitFor(approved, { as: "second" }),
      await ctx.waitFor(approved, { as: "third", timeout: "1m" }),
    ],
  });
  const app = await world.app([task]);
  const handle = await task.delay(undefined);
  await handle.signal(approved, { by: "anna" });
  await app.createWorker().start();
  await world.until(async () => (await handle.state()).state === "scheduled");
  await handle.signal(approved, { by: "ben" });
  expect(await world.drive(handle.result())).toEqual([{ by: "anna" }, { by: "ben" }, null]);
  await expect(handle.signal(approved, { by: "eve" })).rejects.toMatchObject({
    code: "TASK_ENDED",
  });
});

test("steps: what fails is a fact that the handler may catch", async () => {
  await using world = createWorld();
  let declined = 0;
  const declines = defineTask({
    name: "declines",
    run: () => {
      declined += 1;
      throw new Error("no money");
    },
  });
  const refunded: string[] = [];
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      try {
        await ctx.run(declines);
      } catch (error) {
        const { step, id, cause } = error as StepFailedError;
        refunded.push(`${step} ${id} ${(cause as Error).message}`);
        await ctx.sleep("a while", "1m");
        throw error;
      }
    },
  });
  const app = await world.app([order, declines]);
  await app.createWorker().start();
  const handle = await order.delay(undefined, { id: "o1" });
  const end = await world.drive(handle.settle());
  expect(end).toMatchObject({ state: "failed", error: { name: "StepFailedError" } });
  expect(refunded).toEqual(Array(2).fill("declines o1/declines no money"));
  expect(declined).toBe(1);
  await world.drive(handle.retry({ force: true }));
  await world.drive(handle.settle());
  expect(declined).toBe(2);
});

test("steps: a signal is not for the next task of the same id", async () => {
  await using world = createWorld();
  const approved = defineSignal<string>("approved");
  const task = defineTask({
    name: "approval",
    run: async (_: unknown, ctx) => (await ctx.waitFor(approved, { timeout: "1m" })) ?? "nobody",
  });
  const app = await world.app([task]);
  const first = await task.delay(undefined, { id: "o1" });
  await first.signal(approved, "anna");
  await app.broker.remove("o1");
  const second = await task.delay(undefined, { id: "o1" });
  await app.createWorker().start();
  expect(await world.drive(second.result())).toBe("nobody");
});

test("steps: a task waits for more at once than one write can hold", { tags: "long" }, async () => {
  await using world = createWorld();
  const go = defineSignal<number>("go");
  const task = defineTask({
    name: "waits",
    run: async (_: unknown, ctx) => {
      const pauses = Array.from({ length: 50 }, (_, n) => ctx.sleep(`pause ${n}`, "1m"));
      const signals = Array.from({ length: 50 }, (_, n) =>
        ctx.waitFor(go, { as: `go ${n}`, timeout: "2m" }),
      );
      await Promise.all(pauses);
      return (await Promise.all(signals)).filter((signal) => signal !== undefined).length;
    },
  });
  await (await world.app([task])).createWorker().start();
  const handle = await task.delay(undefined);
  await world.until(async () => (await handle.state()).state === "scheduled");
  await handle.signal(go, 1);
  expect(await world.drive(handle.result())).toBe(1);
});

test("steps: tasks whose inputs do not fit one commit", async () => {
  await using world = createWorld();
  const size = defineTask({ name: "size", run: (text: string) => text.length });
  const task = defineTask({
    name: "sizes",
    run: (_: unknown, ctx) => {
      const sizes = [1, 2, 3].map((n) => ctx.run(size, "x".repeat(900_000 + n), { as: `${n}` }));
      return ctx.all(sizes);
    },
  });
  const app = await world.app([task, size], { payloadBytesMax: 1_000_000 });
  await app.createWorker().start();
  const handle = await task.delay(undefined);
  expect(await world.drive(handle.result())).toEqual([900_001, 900_002, 900_003]);
});

test("steps: a task whose id another one has is a step that fails", async () => {
  await using world = createWorld();
  const order = defineTask({
    name: "order",
    run: (input: Order, ctx) => ctx.run(charge, input),
  });
  await (await world.app([order, charge])).createWorker().start();
  await charge.delay({ total: 1 }, { id: "o1/charge" });
  const handle = await order.delay({ total: 5 }, { id: "o1" });
  expect(await world.drive(handle.settle())).toMatchObject({
    state: "failed",
    error: { name: "StepFailedError", cause: { code: "STEP_MISUSED" } },
  });
});

test("steps: what is asked for begins, whether or not somebody waits for it yet", async () => {
  await using world = createWorld();
  const slow = defineTask({ name: "slow", run: () => world.clock.sleep(10_000) });
  const task = defineTask({
    name: "task",
    run: async (_: unknown, ctx) => {
      const first = ctx.run(slow, undefined, { as: "first" });
      const pause = ctx.sleep("pause", "12s");
      await ctx.run(slow, undefined, { as: "second" });
      await first;
      await pause;
    },
  });
  const app = await world.app([task, slow]);
  await app.createWorker({ concurrency: 3 }).start();
  const begun = world.clock.now();
  await world.drive((await task.delay(undefined)).result());
  expect(world.clock.now() - begun).toBeLessThan(14_000);
});

test("steps: a function that has lost a race is told to stop, and what it returns is nobody's", async () => {
  await using world = createWorld();
  using stale = noteEvents("etask:task:stale");
  const ends: string[] = [];
  const other = defineTask({ name: "other", run: () => "sent" });
  const task = defineTask({
    name: "task",
    run: async (_: unknown, ctx) => {
      const mail = await ctx.step("mail", () => other.delay(undefined));
      const work = ctx.step("work", async () => {
        await world.clock.sleep(60_000, ctx.signal).catch(() => ends.push("stopped"));
        return "too late";
      });
      return [await Promise.race([work, ctx.sleep("limit", "5s")]), mail.length];
    },
  });
  const app = await world.app([task, other]);
  await app.createWorker().start();
  const begun = world.clock.now();
  expect(await world.drive((await task.delay(undefined)).result())).toEqual([null, 26]);
  expect(world.clock.now() - begun).toBeLessThan(10_000);
  await world.clock.advance(1_000);
  expect(ends).toEqual(["stopped"]);
  expect(stale.seen).toEqual([]);
});

test("steps: who retries a task waits anew for a signal that nobody had sent in time", async () => {
  await using world = createWorld();
  const yes = defineSignal<string>("yes");
  const task = defineTask({
    name: "task",
    run: (_: unknown, ctx) => ctx.waitFor(yes, { timeout: "1m" }),
  });
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay(undefined, { id: "t" });
  await world.until(async () => (await handle.state()).state === "scheduled");
  await handle.cancel();
  await world.clock.advance(120_000);
  const again = await handle.retry();
  await world.until(async () => (await handle.state()).state === "scheduled");
  await again.signal(yes, "yes");
  expect(await world.drive(again.result())).toBe("yes");
});

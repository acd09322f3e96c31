import { expect, test } from "vitest";
import { prefixRange } from "../../../src/store/range.ts";
import { retryAt, snooze } from "../../../src/task/define/outcome.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { createWorld, type World } from "../../support/world.ts";

/** A task that works off 30 inputs in one chunk, with that definition. */
async function chunkOf(world: World, part: RegisteredTask, count = 30) {
  const whole = defineTask({
    name: "whole",
    run: async (_: unknown, ctx) => {
      const inputs = Array.from({ length: count }, (_one, n) => n);
      const made = await ctx.map(part as never, inputs as never[], {
        chunk: count,
        failures: "collect",
      });
      const failures: string[] = [];
      for await (const { step, cause } of made.failures()) failures.push(`${step} ${cause}`);
      return { results: await made.toArray(), failures };
    },
  });
  const app = await world.app([whole, part]);
  const handle = await whole.delay(undefined, { id: "w" });
  return { app, handle };
}

test.each([
  ["snooze", () => snooze("10m", "busy")],
  ["retryAt", () => retryAt("10m", "closed")],
])("chunks: %s puts off one input, and the others go on", async (_name, later) => {
  await using world = createWorld();
  const since = world.clock.now();
  const ran: string[] = [];
  const part = defineTask({
    name: "part",
    retry: { attempts: 2 },
    run: async (n: number) => {
      const minutes = Math.floor((world.clock.now() - since) / 60_000);
      ran.push(`${n} at ${minutes}`);
      return n === 1 && minutes === 0 ? later() : n * 10;
    },
  });
  const { app, handle } = await chunkOf(world, part, 4);
  await app.createWorker().start();
  const result = { results: [0, 10, 20, 30], failures: [] };
  expect(await world.drive(handle.result())).toEqual(result);
  expect(ran).toEqual(["0 at 0", "1 at 0", "2 at 0", "3 at 0", "1 at 10"]);
});

test("chunks: each input fails by its own tries, and holds up no other", async () => {
  await using world = createWorld();
  const ran: number[] = [];
  const part = defineTask({
    name: "part",
    retry: { attempts: 3, delay: "10s", backoff: "constant" },
    run: async (n: number) => {
      ran.push(n);
      if (n === 1 || n === 3) throw new Error(`no ${n}`);
      if (n === 2) throw new FinalError("never");
      return n;
    },
  });
  const { app, handle } = await chunkOf(world, part, 5);
  await app.createWorker().start();
  expect(await world.drive(handle.result())).toEqual({
    results: [0, 4],
    failures: [
      "part.00000[1] Error: no 1",
      "part.00000[2] FinalError: never",
      "part.00000[3] Error: no 3",
    ],
  });
  expect(ran).toEqual([0, 1, 2, 3, 4, 1, 3, 1, 3]);
});

test("chunks: a time limit ends a call between two inputs, and each has all of it", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const ran: number[] = [];
  const part = defineTask({
    name: "part",
    timeout: { soft: "400ms", hard: "500ms" },
    run: async (n: number, ctx) => {
      ran.push(n);
      // Two take longer than they may; one of them does not heed its signal.
      const ms = n === 17 || n === 24 ? 60_000 : 50;
      await world.clock.sleep(ms, n % 2 === 0 ? undefined : ctx.signal);
      return n;
    },
  });
  const { app, handle } = await chunkOf(world, part, 25);
  await app.createWorker().start();
  const { results, failures } = await world.drive(handle.result());
  expect(results).toHaveLength(23);
  expect(failures).toEqual([
    expect.stringMatching(/^part.00000\[17\] TimeoutError/),
    expect.stringMatching(/^part.00000\[24\] TimeoutError/),
  ]);
  expect(ran.length).toBeLessThan(33);
  expect(await app.tasks.get("w/part.00000")).toMatchObject({ state: "succeeded" });
});

test("chunks: after a cancel no further input is begun", async () => {
  await using world = createWorld();
  let ran = 0;
  const part = defineTask({
    name: "part",
    run: async () => {
      ran += 1;
      await world.clock.sleep(50);
    },
  });
  const { app, handle } = await chunkOf(world, part);
  await app.createWorker().start();
  await world.until(() => ran === 3);
  await handle.cancel();
  await world.drive(handle.settle());
  await world.until(async () => (await app.tasks.get("w/part.00000"))?.state === "cancelled");
  const soon = ran;
  await world.clock.advance(60_000);
  expect(ran).toBe(soon);
  expect(ran).toBeLessThan(10);
});

test("chunks: a worker that stops repeats nothing of what is done", async () => {
  await using world = createWorld();
  const ran: number[] = [];
  const part = defineTask({
    name: "part",
    run: async (n: number) => {
      ran.push(n);
      await world.clock.sleep(50);
      return n;
    },
  });
  const { app, handle } = await chunkOf(world, part);
  const first = app.createWorker({ drain: 0 });
  await first.start();
  await world.until(() => ran.length === 4);
  await world.drive(first.stop());
  await app.createWorker().start();
  const { results } = await world.drive(handle.result());
  expect(results).toEqual([...Array(30).keys()]);
  // The one that was under way may be begun once more.
  expect(ran.length).toBeLessThanOrEqual(31);
  expect(await app.tasks.get("w/part.00000")).toMatchObject({ state: "succeeded", attempt: 1 });
});

test.each([
  ["many small", 100, 3_000, undefined],
  ["the largest", 4, 1_048_574, 1_048_576],
])(
  "chunks: %s results may exceed the limit together",
  { tags: "long" },
  async (_name, count, size, payloadBytesMax) => {
    await using world = createWorld();
    const ran: number[] = [];
    const textOf = (n: number) => `${n}`.padEnd(size, "x");
    const part = defineTask({
      name: "part",
      retry: { attempts: 2, delay: "1s" },
      run: (n: number) => {
        const isFirst = !ran.includes(n);
        ran.push(n);
        // The chunk continues in another attempt.
        if (n === 1 && isFirst) throw new Error("not yet");
        return textOf(n);
      },
    });
    const inputs = [...Array(count).keys()];
    const whole = defineTask({
      name: "whole",
      retention: "1m",
      run: async (_: unknown, ctx) => {
        const made = await ctx.map(part, inputs, { chunk: count });
        return [made.count, (await made.toArray()).every((text, n) => text === textOf(n))];
      },
    });
    const app = await world.app([whole, part], payloadBytesMax ? { payloadBytesMax } : {});
    await app.createWorker().start();
    const handle = await whole.delay(undefined);
    expect(await world.drive(handle.result())).toEqual([count, true]);
    expect(ran).toEqual([...inputs, 1]);
    const stored = async () => (await world.store.range(prefixRange("mail/"))).entries.length;
    expect(await stored()).toBe(count);
    await world.until(async () => (await stored()) === 0);
  },
);

test("chunks: failures may exceed the limit together, and a retry runs only those", async () => {
  await using world = createWorld();
  let ran: number[] = [];
  let isFixed = false;
  const part = defineTask({
    name: "part",
    run: (n: number) => {
      ran.push(n);
      if (n % 2 === 1 && !isFixed) throw new Error(`no ${n}`.padEnd(500, "!"));
      return n;
    },
  });
  const inputs = [...Array(40).keys()];
  const failures: string[] = [];
  const whole = defineTask({
    name: "whole",
    run: async (_: unknown, ctx) => {
      const made = await ctx.map(part, inputs, { chunk: 40, failures: "collect" });
      for await (const { step } of made.failures()) failures.push(step);
      if (made.failed > 0) throw new Error(`${made.failed} of ${made.count} failed`);
      return made;
    },
  });
  const app = await world.app([whole, part], { payloadBytesMax: 5_000 });
  await app.createWorker().start();
  const handle = await whole.delay(undefined);
  const error = { message: "20 of 40 failed" };
  expect(await world.drive(handle.settle())).toMatchObject({ error });
  const odd = inputs.filter((n) => n % 2 === 1);
  expect(failures).toEqual(odd.map((n) => `part.00000[${n}]`));
  ran = [];
  isFixed = true;
  await handle.retry();
  expect(await world.drive(handle.result())).toEqual(inputs);
  expect(ran).toEqual(odd);
});

test("steps: a function that says snooze is called again then, and no sooner", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const since = world.clock.now();
  const ran: string[] = [];
  const child = defineTask({ name: "child", run: () => world.clock.sleep(60_000) });
  const flow = defineTask({
    name: "flow",
    run: async (_: unknown, ctx) => {
      const minutes = () => Math.round((world.clock.now() - since) / 60_000);
      const room = ctx.step("room", () => {
        ran.push(`room at ${minutes()}`);
        return ran.length < 3 ? snooze("10m", "no room") : "room 7";
      });
      const others = ctx.run(child).then(() => ctx.step("after", () => void ran.push("after")));
      return (await Promise.all([room, others]))[0];
    },
  });
  const app = await world.app([flow, child]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined, { id: "f" });
  await world.until(() => ran.length === 1);
  await world.clock.advance(7_000);
  expect(await handle.state()).toMatchObject({ state: "scheduled", attempt: 0 });
  expect(await world.drive(handle.result())).toBe("room 7");
  expect(ran).toEqual(["room at 0", "after", "room at 10"]);
  expect(await handle.state()).toMatchObject({ attempt: 1 });
});

test("steps: a function that takes too long each time is tried as often as its policy says", async () => {
  await using world = createWorld();
  let ran = 0;
  const flow = defineTask({
    name: "flow",
    timeout: { soft: "1s", hard: "5s" },
    retry: { attempts: 3, delay: "1s" },
    run: (_: unknown, ctx) =>
      ctx.step("slow", async () => {
        ran += 1;
        await world.clock.sleep(60_000, ctx.signal);
      }),
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined);
  await world.clock.advance(120_000);
  expect(ran).toBe(3);
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
});

/** What follows another input or time, and what stays, whichever way brings the change. */
import { expect, test } from "vitest";
import { defineSignal, defineStream, defineTask, FinalError } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal<number, string>("go");

test.each(["caller", "worker", "Beat"])("a restart by the %s has the new key", async (by) => {
  await using world = createWorld();
  const ran: string[] = [];
  const ending = Promise.withResolvers<void>();
  const chat = defineTask({
    name: "chat",
    limit: { running: 5, key: (model: string) => model },
    run: async (model: string, ctx) => {
      if (by !== "Beat" || model === "large") await ctx.waitFor(go);
      await ctx.step("answer", () => {
        ran.push(model);
        return ending.promise;
      });
    },
  });
  const app = await world.app([chat]);
  await app.createWorker().start();
  await app.limits.pause("chat", { key: "large" });
  const first = await chat.delay("small", { id: "c" });
  if (by !== "Beat") await first.signal(go, 1);
  await world.until(() => ran.length > 0);
  if (by === "caller") ending.resolve();
  if (by === "caller") await world.drive(first.result());
  await chat.signalOrStart("large", go, 2, { id: "c" });
  ending.resolve();
  await world.clock.advance(10_000);
  expect(ran).toEqual(["small"]);
  await app.limits.resume("chat", { key: "large" });
  await world.until(() => ran.length > 1);
  expect(ran).toEqual(["small", "large"]);
});

test("totalTimeout counts from the new due time of a task that was never ready", async () => {
  await using world = createWorld();
  const job = defineTask({ name: "job", totalTimeout: "10s", run: () => {} });
  const app = await world.app([job]);
  app.createBeat().start();
  const later = await job.delay(undefined, { in: "20s" });
  await later.reschedule({ in: "5m" });
  const sooner = await job.delay(undefined, { in: "20s" });
  await sooner.reschedule("now");
  await world.clock.advance(11_000);
  expect(await sooner.state()).toMatchObject({ state: "failed", reason: "total-timeout" });
  await world.clock.advance(30_000);
  const { state, dueAt, deadlineAt } = await later.state();
  expect([state, Number(deadlineAt) - Number(dueAt)]).toEqual(["scheduled", 10_000]);
  // Once it has been ready, the time keeps counting.
  const ready = await job.delay(undefined);
  await expect(ready.reschedule({ in: "20s" })).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
});

/** Reads one signal, and fails with the input "a". With another, it reads all that it gets. */
function account(credited: unknown[]) {
  return defineTask({
    name: "account",
    run: async (input: string, ctx) => {
      credited.push(await ctx.waitFor(go, { timeout: "1m" }).then((n) => `${input}${n}`));
      if (input === "a") {
        await ctx.sleep("pause", "1s");
        throw new FinalError("The state is wrong.");
      }
      for (let n = 0; await ctx.waitFor(go, { as: `more ${n}`, timeout: "1m" }); n += 1);
    },
  });
}

test("another input keeps the ids of read signals, and discards unread ones", async () => {
  await using world = createWorld();
  const credited: unknown[] = [];
  const task = account(credited);
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay("a");
  for (const n of [1, 2, 3]) await handle.signal(go, n, { id: `event ${n}` });
  await world.drive(handle.settle());
  const again = await handle.retry({ input: "b", in: "10s" });
  for (const n of [1, 3]) await handle.signal(go, n, { id: `event ${n}` });
  await world.drive(again.result());
  expect(new Set(credited)).toEqual(new Set(["a1", "b3"]));
});

test("a retry an hour later gets the signals of a run that has recorded no step", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "approve",
    run: (_input: string, ctx) => ctx.waitFor(go, { timeout: "1m" }),
  });
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay("a", { in: "1m" });
  await handle.signal(go, 1);
  await handle.cancel();
  await world.clock.advance("1h");
  expect(await world.drive((await handle.retry()).result())).toBe(1);
});

test("another input discards the signals of a run that has recorded no step", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "approve",
    run: (_input: string, ctx) => ctx.waitFor(go, { timeout: "1m" }),
  });
  const app = await world.app([task]);
  const handle = await task.delay("a");
  await handle.signal(go, 1);
  await handle.cancel();
  const again = await handle.retry({ input: "b" });
  await app.createWorker().start();
  expect(await world.drive(again.result())).toBeUndefined();
});

test("another input refuses an ask that was received, and keeps an unread one", async () => {
  await using world = createWorld();
  const credited: unknown[] = [];
  const task = account(credited);
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay("a");
  const ask = (n: number) => handle.ask(go, n, { id: `ask ${n}` }).catch(({ code }) => code);
  expect(await world.drive(Promise.all([ask(1), ask(2)]))).toEqual(["TASK_ENDED", "TASK_ENDED"]);
  const again = await handle.retry({ input: "b", in: "10s" });
  expect(await world.drive(ask(1))).toBe("SIGNAL_REFUSED");
  expect(await again.state()).toMatchObject({ state: "scheduled" });
  await world.drive(again.result());
  expect(new Set(credited)).toEqual(new Set(["a1", "b2"]));
});

test("a restart by the worker refuses an ask that the run has not answered", async () => {
  await using world = createWorld();
  const ending = Promise.withResolvers<void>();
  const cart = defineTask({
    name: "cart",
    run: async (_: unknown, ctx) => {
      if ((await ctx.waitFor(go)) === 1) await ctx.step("end", () => ending.promise);
      else await ctx.sleep("rest", "30d");
    },
  });
  const app = await world.app([cart]);
  await app.createWorker().start();
  const handle = await cart.delay(0, { id: "c" });
  const asked = handle.ask(go, 1).catch(({ code }) => code);
  await world.clock.advance(100);
  await cart.signalOrStart(0, go, 2, { id: "c" });
  ending.resolve();
  expect(await world.drive(asked)).toBe("SIGNAL_REFUSED");
});

test("another input resets the streams, also of a task without steps", async () => {
  await using world = createWorld();
  const text = defineStream<string>("text");
  const write = (hasSteps: boolean) =>
    defineTask({
      name: `write-${hasSteps}`,
      run: async (input: string, ctx) => {
        const chunk = () => ctx.stream(text).write(input);
        await (hasSteps ? ctx.step("write", chunk) : chunk());
      },
    });
  const tasks = [write(true), write(false)];
  const app = await world.app(tasks);
  await app.createWorker().start();
  for (const task of tasks) {
    const handle = await task.delay("a");
    await world.drive(handle.result());
    for (const input of ["b", "a", "a"]) {
      await world.drive((await handle.retry({ input, force: true })).result());
      const chunks = [];
      for await (const chunk of handle.stream(text, { follow: false })) chunks.push(chunk);
      expect(chunks).toMatchObject([{ type: "chunk", value: input }]);
    }
  }
});

test("a chunk with a corrected input starts over, and keeps its new steps", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  let rows = ["a", "bad"];
  const load = defineTask({
    name: "load",
    run: async (row: string, ctx) => {
      if (row === "bad" && rows.includes("bad")) throw new FinalError("A bad row.");
      await ctx.step("write", () => ran.push(row));
      await ctx.sleep("pause", "10s");
      return row;
    },
  });
  const all = defineTask({
    name: "all",
    run: (_: unknown, ctx) => ctx.map(load, rows, { chunk: 2 }),
  });
  const app = await world.app([all, load]);
  await app.createWorker().start();
  rows = ["bad", "a"];
  const handle = await all.delay(0);
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  ran.length = 0;
  rows = ["good", "a"];
  const again = await handle.retry();
  expect(await world.drive(again.result())).toEqual(["good", "a"]);
  expect(ran.filter((row) => row === "good")).toHaveLength(1);
});

test("a restart by the worker is one start, and keeps a permit whose key stays", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const ending = Promise.withResolvers<void>();
  const chat = defineTask({
    name: "chat",
    limit: [
      { across: "all", starts: "3/1h" },
      { across: "user", unfinished: 1, key: (text: string) => text.slice(0, 1) },
    ],
    run: async (text: string, ctx) => {
      await ctx.waitFor(go);
      ran.push(text);
      await ending.promise;
    },
  });
  const app = await world.app([chat]);
  await app.createWorker().start();
  await chat.signalOrStart("a1", go, 1, { id: "first" });
  await world.until(() => ran.length > 0);
  await chat.signalOrStart("a3", go, 1, { id: "other" });
  await chat.signalOrStart("a2", go, 1, { id: "first" });
  ending.resolve();
  await world.clock.advance(5_000);
  expect(ran).toEqual(["a1", "a2", "a3"]);
});

test("after another input, each attempt pays its budget until it has run a step", async () => {
  await using world = createWorld();
  const calls: number[] = [];
  const call = defineTask({
    name: "call",
    limit: { starts: "1000/1h", cost: (tokens: number) => tokens },
    retry: { attempts: 6, delay: "1s", backoff: "constant" },
    run: async (tokens: number, ctx) => {
      if (tokens === 1) return ctx.step("one", () => 1);
      calls.push(tokens);
      throw new Error("The model is busy.");
    },
  });
  const app = await world.app([call]);
  await app.createWorker().start();
  const handle = await call.delay(1);
  await world.drive(handle.result());
  await handle.retry({ input: 400, force: true });
  await world.clock.advance(20_000);
  expect(calls).toEqual([400, 400]);
});

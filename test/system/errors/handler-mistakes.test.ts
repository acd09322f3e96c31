import { once } from "node:events";
import { expect, test } from "vitest";
import { again, defineTask, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const child = defineTask({ name: "child", run: (n: number) => n });
const concurrency = { as: "a", concurrency: 2 };

test.each<[string, (ctx: TaskContext) => unknown]>([
  ["Write open: 5.", (ctx) => ctx.map(child, [1], concurrency)],
  ["to the task's definition.", (ctx) => ctx.run(child, 1, concurrency)],
  ["Write limit: {", () => defineTask({ name: "a", run() {}, ...{ concurrency: 2 } })],
  ["retry: { attempts: 4 }", () => defineTask({ name: "a", run() {}, retry: 4 as never })],
  ["retry: { attempts: 1 }", () => child.delay(1, { retry: false as never })],
  ["return again(", () => Promise.reject(again())],
  ["it is a generator", async function* () {}],
  ["a function without *", function* () {}],
  ["await it first", () => ({ sum: Promise.resolve(1) })],
])("errors: the message for a mistake contains %j", async (hint, run) => {
  const task = defineTask({ name: "task", run: (_: number, ctx) => run(ctx) });
  await using t = await testApp({ tasks: [task, child], logger: false });
  await expect(t.run(task, 1)).rejects.toThrow(hint);
});

test.each([
  ["30s", 30, 0],
  [" 30000 ", 30, 0],
  [null, 1, 0],
  ["soon", 1, 1],
  [Number.NaN, 1, 1],
])("errors: retryAfterMs %s waits %i s, with %i warnings", async (retryAfterMs, seconds, count) => {
  const starts: number[] = [];
  const warnings: string[] = [];
  const task = defineTask({
    name: "task",
    retry: { attempts: 2, delay: "1s", jitter: "none" },
    run(_: number, ctx): void {
      starts.push(t.clock.now());
      if (ctx.attempt === 1) throw Object.assign(new Error("429"), { retryAfterMs });
    },
  });
  await using t = await testApp({ tasks: [task], logger: { warn: (text) => warnings.push(text) } });
  await t.run(task, 1);
  const [first = 0, second = 0] = starts;
  expect(Math.floor((second - first) / 1_000)).toBe(seconds);
  expect(warnings.filter((text) => text.includes("retryAfterMs is not"))).toHaveLength(count);
});

test.each([
  [true, "The attempt timed out after 2000 ms."],
  [false, "did not finish within 2000 ms. It ignored ctx.signal for another 10000 ms."],
])("errors: a timeout gives the time that was set (handler stops: %s)", async (stops, message) => {
  const [started, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const task = defineTask({
    name: "task",
    timeout: "2s",
    async run(_: number, { signal }) {
      started.resolve();
      await (stops ? once(signal, "abort") : released.promise);
      signal.throwIfAborted();
    },
  });
  await using t = await testApp({ tasks: [task], logger: false });
  const handle = await task.delay(1);
  await started.promise;
  await t.clock.advance("13s");
  released.resolve();
  await expect(t.until(handle.result())).rejects.toThrow(message);
});

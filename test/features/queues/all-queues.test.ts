import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const where = defineTask({ name: "where", run: (_: undefined, ctx) => ctx.queue });

test("all queues: a worker takes from those that exist and those that come later", async () => {
  await using t = await testApp({ tasks: [where], worker: false });
  const early = await Promise.all(["a", "b"].map((queue) => where.delay(undefined, { queue })));
  await t.restart({ worker: { queues: "*" } });
  expect(await t.until(Promise.all(early.map((task) => task.result())), "1s")).toEqual(["a", "b"]);
  const late = await where.delay(undefined, { queue: "c", limit: { running: 1 } });
  await t.skip();
  expect(await late.state()).toMatchObject({ result: "c" });
});

test("all queues: pauses hold, and views count the worker for every queue", async () => {
  await using t = await testApp({ tasks: [where], worker: { queues: "*" } });
  await t.app.queues.pause("a");
  const task = await where.delay(undefined, { queue: "a" });
  await t.skip("1m");
  expect((await t.app.tasks.why(task.id)).reasons).toMatchObject([{ code: "paused" }]);
  expect(await t.app.queues.list()).toMatchObject([{ queue: "a", workers: 1, slots: 3 }]);
  expect((await t.app.workers.list()).items).toMatchObject([{ queues: ["*"] }]);
  await t.app.queues.resume("a");
  expect(await t.until(task.result())).toBe("a");
  expect(() => t.app.createWorker({ queues: ["*", "a"] })).toThrow('either "*"');
});

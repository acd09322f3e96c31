import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const where = defineTask({ name: "where", run: (_: undefined, ctx) => ctx.queue });
const THOUSAND = Array.from({ length: 1_000 }, (_, n) => ({ queue: `q${n}` }));
const LIMITED = { limit: { running: 1 } };

test("all queues: empty ones make room for new ones, and are found again", async () => {
  await using t = await testApp({ tasks: [where], worker: { queues: "*" } });
  expect(await t.run(where, undefined, { queue: "q0", ...LIMITED })).toBe("q0");
  const tasks = await t.app.tasks.enqueueMany("where", THOUSAND);
  await t.until(Promise.all(tasks.map((task) => task.result())), "1s");
  for (const options of [{ queue: "new" }, { queue: "q1" }, { queue: "q0", ...LIMITED }]) {
    const task = await where.delay(undefined, options);
    expect(await t.until(task.result(), "1s")).toBe(options.queue);
  }
});

test("all queues: a thousand with tasks that nobody can run do not block another", async () => {
  await using t = await testApp({ tasks: [where], worker: { queues: "*" } });
  await t.app.tasks.enqueueMany("unknown", THOUSAND);
  const task = await where.delay(undefined, { queue: "z" });
  expect(await t.until(task.result(), "6s")).toBe("z");
});

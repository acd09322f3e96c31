import { expect, test } from "vitest";
import { batched } from "../../../src/task/define/batch.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

/** Fails twice, and then tells which attempt has succeeded. */
const flaky = () =>
  defineTask({
    name: "flaky",
    run: (_: number, ctx) => {
      if (ctx.attempt < 3) throw new Error("again");
      return ctx.attempt;
    },
  });
const often = { attempts: 5, delay: "10ms" } as const;

test("variants: a task derived without a name is the listed one with other options", async () => {
  await using world = createWorld();
  const base = flaky();
  const tried = base.derive({ retry: often, queue: "quick" });
  const flow = defineTask({
    name: "flow",
    run: async (_: number, ctx) => {
      const one = await ctx.run(tried, 1);
      const more = await ctx.map(tried, [1, 2], { as: "more" });
      return [one, ...(await more.toArray())];
    },
  });
  const app = await world.app([base, flow]);
  await app.createWorker({ queues: ["default", "quick"] }).start();
  const task = await tried.delay(1);
  expect(await world.drive(task.result())).toBe(3);
  expect((await app.tasks.get(task.id))?.queue).toBe("quick");
  expect(await world.drive((await flow.delay(1)).result())).toEqual([3, 3, 3]);
  await app.schedules.create("nightly", { task: tried, input: 1, every: "1h" });
  await world.drive(app.schedules.trigger("nightly"));
  const runs = async () => (await app.tasks.list({ prefix: "nightly", state: "succeeded" })).items;
  await world.until(async () => (await runs()).length === 1);
  // What the call says comes first.
  const once = await tried.delay(1, { retry: { attempts: 1 } });
  expect(await world.drive(once.settle())).toMatchObject({ state: "failed" });
});

test("variants: a time limit holds as well, and that of the latest derivation", async () => {
  await using world = createWorld();
  const slow = defineTask({
    name: "slow",
    run: (_: number, { signal }) =>
      new Promise((_, fail) => signal.addEventListener("abort", () => fail(signal.reason))),
  });
  const app = await world.app([slow]);
  await app.createWorker().start();
  const quick = slow.derive({ timeout: "1h" }).derive({ timeout: "1s" }).derive({ priority: 9 });
  const since = world.clock.now();
  expect(await world.drive((await quick.delay(1)).settle())).toMatchObject({ state: "failed" });
  expect(world.clock.now() - since).toBeLessThan(10_000);
});

test("variants: what only a listed task can do is refused, and says how to get it", async () => {
  await using world = createWorld();
  const base = flaky();
  const [own, mapped, apart, judged, together] = [
    base.derive({ run: () => 7 }),
    base.derive({ mapError: (error) => error }),
    base.derive({ isolate: "thread" }).derive({ priority: 3 }),
    base.derive({ retry: { retryIf: () => true } }),
    batched(base, { size: 2, wait: "1s" }, (inputs) => inputs),
  ];
  await world.app([base]);
  for (const each of [own, mapped, apart, judged, together]) {
    await expect(each.delay(1)).rejects.toMatchObject({
      code: "TASK_UNBOUND",
      message: expect.stringContaining("Give the derived task its own name"),
    });
  }
  const unlisted = defineTask({ name: "unlisted", run: (n: number) => n }).derive({ priority: 1 });
  await expect(unlisted.delay(1)).rejects.toThrow(
    "Task unlisted is not registered with an open app.",
  );
});

test("variants: a listed one is known to its workers, functions and all", async () => {
  await using world = createWorld();
  const tried = flaky().derive({ retry: { ...often, retryIf: () => true } });
  const urgent = tried.derive({ priority: 9 });
  const app = await world.app([tried]);
  await app.createWorker().start();
  expect(await world.drive((await tried.delay(1)).result())).toBe(3);
  expect(await world.drive((await urgent.delay(1)).result())).toBe(3);
});

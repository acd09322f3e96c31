/** Where a task stands in its queue after a snooze. */
import { expect, test } from "vitest";
import { defineTask, snooze, type TaskContext } from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";

const BACKLOG = 20;

const sleep = ({ clock }: World, ms: number) =>
  new Promise<void>((resolve) => void clock.after(ms, resolve));

const AGAIN = { unique: { key: String, again: true } };

test.each([{}, AGAIN])("snooze: tasks that poll starve no later one: %j", async (options) => {
  await using world = createWorld();
  let polls = 0;
  const poll = defineTask({
    name: "poll",
    ...options,
    async run(n: number) {
      if (n === 40) return polls;
      await sleep(world, 100);
      return ++polls > 400 ? "over" : snooze("1s");
    },
  });
  const app = await world.app([poll]);
  await poll.delayMany(Array.from({ length: 40 }, (_, n) => n));
  await world.drive(sleep(world, 10));
  const handle = await poll.delay(40);
  await world.drive(app.createWorker({ concurrency: 1 }).start());
  expect(await world.drive(handle.result())).toBeLessThan(80);
});

type Handler = (_: undefined, ctx: TaskContext & { snoozes?: number }) => unknown;
const snoozesOnce: Handler = (_, { snoozes }) => (snoozes ? "done" : snooze("100ms"));

/** How many tasks of a later backlog end before a task that waits once. */
async function passedBy(run: Handler, options = {}, isChild = false): Promise<number> {
  await using world = createWorld();
  let ended = 0;
  const task = defineTask<number | undefined, unknown>({
    name: "task",
    ...options,
    run: (n: number | undefined, ctx) =>
      n === undefined ? run(n, ctx) : sleep(world, 1_000).then(() => ++ended),
  });
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.run(task, undefined) });
  const app = await world.app([task, flow]);
  const handle = await (isChild ? flow : task).delay(undefined);
  await world.drive(sleep(world, 10));
  await task.delayMany(Array.from({ length: BACKLOG }, (_, n) => n));
  await world.drive(sleep(world, 10));
  await world.drive(app.createWorker({ concurrency: 1 }).start());
  await world.drive(handle.result());
  return ended;
}

test.each([{}, { limit: { running: 2 } }])("snooze: a task goes last with %j", async (options) =>
  expect(await passedBy(snoozesOnce, options)).toBe(BACKLOG),
);

test.each([{ totalTimeout: "1h" }, { limit: { running: 1 } }])(
  "snooze: a task keeps its place with %j",
  async (options) => expect(await passedBy(snoozesOnce, options)).toBeLessThan(BACKLOG / 2),
);

test("snooze: a child task keeps the place of its workflow", async () => {
  expect(await passedBy(snoozesOnce, {}, true)).toBeLessThan(BACKLOG / 2);
});

test("snooze: a workflow that wakes keeps its place", async () => {
  let tries = 0;
  const run: Handler = async (_, ctx) => {
    await ctx.sleep("wait", "2s");
    await ctx.step("poll", () => (++tries === 1 ? snooze("2s") : "done"));
  };
  expect(await passedBy(run)).toBeLessThan(BACKLOG / 2);
});

import { expect, test } from "vitest";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { StepFailedError } from "../../../src/task/define/steps.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError, type TaskFailure } from "../../../src/task/failure.ts";
import { createWorld } from "../../support/world.ts";

test("failures: retrying a workflow runs only what had not succeeded", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  let broken = true;
  const part = defineTask({
    name: "part",
    run: (name: string) => {
      ran.push(name);
      if (broken && name === "b") throw new Error("no b yet");
      return name;
    },
  });
  const whole = defineTask({
    name: "whole",
    run: async (_: unknown, ctx) => {
      const a = await ctx.run(part, "a", { as: "a" });
      await ctx.step("note", () => void ran.push("note"));
      const b = await ctx.run(part, "b", { as: "b" });
      return [a, b, await ctx.run(part, "c", { as: "c" })];
    },
  });
  const app = await world.app([whole, part]);
  await app.createWorker().start();
  const handle = await whole.delay(undefined, { id: "w" });
  const end = await world.drive(handle.settle());
  expect(end).toMatchObject({ state: "failed", error: { message: expect.stringMatching("b") } });
  expect(ran).toEqual(["a", "note", "b"]);
  broken = false;
  const again = await handle.retry();
  expect(await world.drive(again.result())).toEqual(["a", "b", "c"]);
  expect(ran).toEqual(["a", "note", "b", "b", "c"]);
  expect(await app.tasks.get("w/b")).toMatchObject({ state: "succeeded", generation: 2 });
});

test("failures: of a map only what had failed runs again", async () => {
  await using world = createWorld();
  const ran: number[] = [];
  let broken = true;
  const part = defineTask({
    name: "part",
    run: (n: number) => {
      ran.push(n);
      if (broken && n % 3 === 1) throw new FinalError(`no ${n}`);
      return n;
    },
  });
  const whole = defineTask({
    name: "whole",
    run: async (_: unknown, ctx) => {
      const one = await ctx.map(part, [0, 1, 2, 3, 4], { as: "one", failures: "collect" });
      const chunked = await ctx.map(part, [10, 11, 12], {
        ...{ as: "chunked", chunk: 2, failures: "collect" },
      });
      if (one.failed + chunked.failed > 0) throw new FinalError(`${one.failed} ${chunked.failed}`);
      return [...(await one.toArray()), ...(await chunked.toArray())];
    },
  });
  const app = await world.app([whole, part]);
  await app.createWorker({ concurrency: 1 }).start();
  const handle = await whole.delay(undefined, { id: "w" });
  const failed = { state: "failed", error: { message: "2 1" } };
  expect(await world.drive(handle.settle())).toMatchObject(failed);
  expect(ran.splice(0)).toEqual([0, 1, 2, 3, 4, 10, 11, 12]);
  broken = false;
  expect(await world.drive((await handle.retry({ force: true })).result())).toEqual([
    0, 1, 2, 3, 4, 10, 11, 12,
  ]);
  expect(ran).toEqual([1, 4, 10]);
});

test("failures: a step that was cancelled, or took too long, throws in its task", async () => {
  await using world = createWorld();
  const idle = defineTask({ name: "idle", queue: "nobody", run: () => 1 });
  const causes: unknown[] = [];
  const whole = defineTask({
    name: "whole",
    run: async (_: unknown, ctx) => {
      for (const options of [{ as: "gone" }, { as: "late", totalTimeout: "1m" }] as const) {
        await ctx.run(idle, undefined, options).catch(({ step, cause }: StepFailedError) => {
          causes.push([step, (cause as { code?: string }).code]);
        });
      }
    },
  });
  const app = await world.app([whole, idle]);
  await app.createWorker({ queues: ["default"] }).start();
  const handle = await whole.delay(undefined, { id: "w" });
  await world.until(async () => (await app.tasks.get("w/gone")) !== undefined);
  await app.tasks.cancel("w/gone", { reason: "not needed" });
  await world.drive(handle.result());
  expect(causes.at(-1)).toEqual(["late", "ATTEMPT_TIMEOUT"]);
  expect(causes[0]).toEqual(["gone", "TASK_CANCELLED"]);
});

test("failures: a store that is away is no failure of a step, so nothing is made up for", async () => {
  await using world = createWorld();
  const caught: unknown[] = [];
  const part = defineTask({ name: "part", run: (n: number) => n });
  const whole = defineTask<void, number>({
    name: "whole",
    retry: { attempts: 2, delay: "1s" },
    run: async (_, ctx) => {
      async function* inputs() {
        yield 1;
        if (ctx.attempt === 1) throw new StoreUnavailableError("No answer.", "no");
        yield 2;
      }
      try {
        return (await ctx.map(part, inputs())).count;
      } catch (error) {
        caught.push(error);
        throw error;
      }
    },
  });
  const app = await world.app([part, whole]);
  await app.createWorker().start();
  expect(await world.drive((await whole.delay()).result())).toBe(2);
  expect(caught).toEqual([]);
});

test("failures: the first cause is kept, with its code, however deep it was", async () => {
  await using world = createWorld();
  const leaf = defineTask({
    name: "leaf",
    run: () => {
      throw Object.assign(new Error("the card is stolen"), { code: "CARD_STOLEN" });
    },
  });
  const levels = [leaf];
  for (let depth = 1; depth <= 6; depth += 1) {
    const below = levels.at(-1) ?? leaf;
    const run = (_: unknown, ctx: TaskContext) => ctx.run(below, undefined, { as: "below" });
    levels.push(defineTask({ name: `level${depth}`, run }) as typeof leaf);
  }
  const app = await world.app(levels);
  await app.createWorker().start();
  const top = levels.at(-1) ?? leaf;
  const { error } = (await world.drive((await top.delay(undefined)).settle())) as {
    error: TaskFailure;
  };
  let root = error;
  while (root.cause) root = root.cause;
  expect(root).toMatchObject({ code: "CARD_STOLEN", message: "the card is stolen" });
});

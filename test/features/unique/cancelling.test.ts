import { describe, expect, test } from "vitest";
import type { DelayOptions } from "../../../src/task/define/enqueue-options.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

describe.each(["cancelled", "undone"])("a task that is being %s", (how) => {
  async function stopping(world: World, options: DelayOptions) {
    const slowly = () => world.clock.sleep(5_000);
    const job = defineTask({
      name: "job",
      async run(n: number, ctx) {
        if (n > 1) return n;
        if (how === "undone") await ctx.step("book", () => 1, { undo: slowly });
        else await slowly();
        throw new Error("stopped");
      },
    });
    const app = await world.app([job]);
    await app.createWorker().start();
    const old = await job.delay(1, options);
    await world.clock.advance(2_000);
    if (how === "cancelled") await old.cancel();
    return { job, old, refused: { code: "TASK_CANCELLING", holder: old.id } };
  }

  test.each<DelayOptions>([
    { unique: "k" },
    { throttle: { key: "k", per: "1m" } },
    { id: "a" },
    { id: "a", unique: "k" },
  ])("is not joined by %j", async (options) => {
    await using world = createWorld();
    const { job, refused } = await stopping(world, options);
    await expect(job.delay(2, options)).rejects.toMatchObject(refused);
    const partial = { cause: refused, missing: [{ applied: "no" }] };
    await expect(job.delayMany([2], options)).rejects.toMatchObject(partial);
  });

  test.each<DelayOptions>([
    { unique: { key: "k", again: true } },
    { debounce: { key: "k", wait: 10 } },
  ])("is followed by a new task with %j", async (options) => {
    await using world = createWorld();
    const { job } = await stopping(world, options);
    expect(await world.drive((await job.delay(2, options)).result())).toBe(2);
  });

  test("answers a repetition of its enqueue, and frees its key when it ends", async () => {
    await using world = createWorld();
    const options = { id: "a", unique: "k" };
    const { job, old } = await stopping(world, options);
    expect(await job.delay(1, options)).toMatchObject({ id: "a", created: false });
    await world.drive(old.settle());
    expect(await world.drive((await job.delay(2, { unique: "k" })).result())).toBe(2);
  });
});

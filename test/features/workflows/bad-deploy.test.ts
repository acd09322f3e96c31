import { expect, test } from "vitest";
import { z } from "zod";
import { type DelayOptions, defineTask, FinalError } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld } from "../../support/world.ts";

const BUG = new TypeError("total is not a function");

/** A saga that waits for ten seconds when a deploy breaks it at `location`. */
async function brokenAt(location: string, options: DelayOptions = {}, error: Error = BUG) {
  const world = createWorld();
  const calls: string[] = [];
  const code = { brokenAt: "", replays: [] as number[] };
  const pass = (here: string) => {
    if (code.brokenAt !== here) return;
    code.replays.push(world.clock.now());
    throw error;
  };
  const order = defineTask({
    name: "order",
    input: z.string().refine(() => code.brokenAt !== "schema"),
    async run(_, ctx) {
      pass("start");
      await ctx.step("charge", () => calls.push("charge"), { undo: () => calls.push("refund") });
      pass("middle");
      if (code.brokenAt === "step type") await ctx.step("packing", () => calls.push("wrong"));
      const { name } = await ctx.race({
        late: () => ctx.sleep("deadline", "1d"),
        packed: async () => {
          pass("race");
          await ctx.sleep("packing", "10s");
        },
      });
      pass("end");
      return name;
    },
  });
  const app = await world.app([order]);
  await world.drive(app.createWorker({ awake: 0 }).start());
  const handle = await world.drive(order.delay("anna", options));
  await world.clock.advance("1s");
  code.brokenAt = location;
  await world.clock.advance("15s");
  const why = async () => (await app.tasks.why(handle.id)).reasons[0];
  const view = () => app.tasks.get(handle.id);
  const close = world[Symbol.asyncDispose];
  return { world, app, handle, calls, code, why, view, [Symbol.asyncDispose]: close };
}

test.each(["schema", "start", "middle", "race", "step type"])(
  "bad deploy: a bug in the %s pauses a saga, and the rollback resumes it",
  async (location) => {
    await using saga = await brokenAt(location);
    expect(await saga.why()).toMatchObject({ code: "replay-failed" });
    saga.code.brokenAt = "";
    expect(await saga.world.drive(saga.handle.result())).toBe("packed");
    expect(await saga.view()).toMatchObject({ attempt: 1, error: undefined });
    expect(saga.calls).toEqual(["charge"]);
  },
);

test("bad deploy: the pause is a finding, backs off, and ends at once with a retry", async () => {
  await using saga = await brokenAt("middle");
  const { world, handle, code } = saga;
  await world.clock.advance("22m");
  const delays = code.replays.slice(1).map((at, index) => at - (code.replays[index] as number));
  expect(delays.at(-1)).toBeGreaterThan(200_000);
  expect(Math.max(...delays)).toBeLessThan(301_000);
  expect(await world.drive(diagnose(world.store, world.clock))).toMatchObject([
    {
      level: "error",
      task: handle.id,
      message: expect.stringContaining(BUG.message),
      command: `etask tasks get ${handle.id}`,
    },
  ]);
  const keeps = expect.arrayContaining(["charge"]);
  expect(await handle.retry({ dryRun: true })).toEqual({ reruns: [], keeps, warnings: [] });
  await expect(handle.retry({ from: "charge" })).rejects.toThrow("Retry it without from");
  code.brokenAt = "";
  expect(await world.drive(saga.app.tasks.retry(handle.id))).toMatchObject({ generation: 1 });
  await world.clock.advance(200);
  expect(await saga.view()).toMatchObject({ state: "succeeded" });
  expect(await world.drive(diagnose(world.store, world.clock))).toEqual([]);
});

test.each(["cancelled", "failed"])(
  "bad deploy: an undo waits for the fix (%s)",
  { tags: "long" },
  async (state) => {
    await using saga = await brokenAt("start", { totalTimeout: "30s" });
    if (state === "cancelled") await saga.world.drive(saga.handle.cancel());
    await saga.world.clock.advance("30s");
    expect(await saga.view()).toMatchObject({ undoing: true, error: { name: "TypeError" } });
    expect(saga.calls).toEqual(["charge"]);
    saga.code.brokenAt = "";
    expect(await saga.world.drive(saga.handle.settle())).toMatchObject({ state });
    expect(saga.calls).toEqual(["charge", "refund"]);
  },
);

test.each([
  ["a FinalError", "middle", new FinalError("withdrawn")],
  ["an error at a new point", "end", BUG],
])("bad deploy: %s ends the workflow", async (_, location, error) => {
  await using saga = await brokenAt(location, {}, error);
  expect(await saga.view()).toMatchObject({ state: "failed", error: { message: error.message } });
  expect(saga.calls).toEqual(["charge", "refund"]);
});

test("bad deploy: code that always throws beside a step uses up its attempts", async () => {
  const task = defineTask({
    name: "task",
    retry: { attempts: 3 },
    async run(_: undefined, ctx) {
      await ctx.step("first", () => 1);
      await Promise.all([ctx.sleep("beside", "1d"), Promise.reject(BUG)]);
    },
  });
  await using t = await testApp({ tasks: [task], logger: false });
  await expect(t.run(task, undefined)).rejects.toMatchObject({ code: "TASK_FAILED" });
  expect(await t.enqueued(task)).toMatchObject([{ attempt: 3 }]);
});

test("bad deploy: a step's failure that is no longer caught fails the workflow", async () => {
  const version = (catches: boolean) =>
    defineTask({
      name: "task",
      async run(_: undefined, ctx) {
        await ctx
          .step("mail", () => Promise.reject(BUG))
          .catch((cause) => {
            if (!catches) throw new Error("no mail", { cause });
          });
        await ctx.sleep("later", "1h");
      },
    });
  await using t = await testApp({ tasks: [version(true)], logger: false });
  const handle = await t.app.tasks.enqueue("task", undefined);
  await t.skip("1s");
  await t.restart({ tasks: [version(false)] });
  expect(await t.until(handle.settle())).toMatchObject({ state: "failed" });
});

test("bad deploy: a pause fails a test with its error, and the test can roll back", async () => {
  const good = defineTask({ name: "task", run: (_: undefined, ctx) => ctx.sleep("wait", "1h") });
  await using t = await testApp({ tasks: [good], logger: false });
  const handle = await good.delay(undefined);
  await t.skip("1s");
  await t.restart({ tasks: [defineTask({ name: "task", run: () => Promise.reject(BUG) })] });
  await expect(t.skip("1d")).rejects.toBe(BUG);
  await expect(t.until(handle.result())).rejects.toBe(BUG);
  await t.restart({ tasks: [good] });
  expect(await t.until(handle.settle())).toMatchObject({ state: "succeeded" });
});

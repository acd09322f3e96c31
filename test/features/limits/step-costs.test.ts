/** The rules of `docs/guides/limits.md#steps`, and `largeResult`. */
import { expect, test } from "vitest";
import { defineTask, type StepContext, type TaskContext } from "../../../src/index.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { createVirtualClock, runHandler, testApp } from "../../../src/testing/index.ts";

const LLM = { across: "llm", starts: "100/1m", cost: 10 };

type Call = (name: string, cost: number, real?: number) => Promise<unknown>;

/** `starts` has the name and the minute of each try that `call` has made. */
async function open(
  flow: (call: Call, ctx: TaskContext) => Promise<unknown>,
  limit: LimitsOption<void> = LLM,
) {
  const clock = createVirtualClock();
  const from = clock.now();
  const starts: string[] = [];
  const fences = new Set<number>();
  const run = async (_: unknown, ctx: TaskContext) => {
    fences.add(ctx.fence);
    const call: Call = (name, cost, real) => {
      const work = (step: StepContext) => {
        starts.push(`${name}@${Math.floor((clock.now() - from) / 60_000)}`);
        if (real !== undefined) step.setCost(real);
      };
      return ctx.step(name, work, { cost });
    };
    await flow(call, ctx);
  };
  const task = defineTask<void>({ name: "flow", limit, run, retry: { attempts: 3, delay: 10 } });
  const t = await testApp({ tasks: [task], clock, logger: false });
  const used = async (name = "llm") => (await t.app.limits.get(name)).used;
  return Object.assign(t, { task, starts, fences, used });
}

test("steps replace the start's estimate, and a replay charges nothing", async () => {
  await using t = await open(async (call, ctx) => {
    await call("estimated", 20);
    await ctx.sleep("pause", "10s");
    await call("less", 30, 5);
    await call("more", 1, 7);
    await call("rejected", 30, 0);
  });
  await t.until((await t.task.delay()).result());
  expect(await t.used()).toBe(32);
});

test("a real cost of NaN keeps the estimate, and does not fail the paid call", async () => {
  await using t = await open(async (call, ctx) => {
    await call("uncounted", 20, Number.NaN);
    ctx.setCost(Number.NaN);
  });
  await t.until((await t.task.delay()).result());
  expect([t.starts, await t.used()]).toEqual([["uncounted@0"], 20]);
});

test("the cost that the handler has set stays, also after a sleep", async () => {
  await using t = await open(async (call, ctx) => {
    await ctx.step("own", () => ctx.setCost(10));
    await ctx.sleep("pause", "10s");
    await call("a", 20);
  });
  await t.until((await t.task.delay()).result());
  expect(await t.used()).toBe(30);
});

test("the handler's total is not charged twice after a wait for the budget", async () => {
  await using t = await open(async (call, ctx) => {
    await ctx.step("own", () => ctx.setCost(30));
    await call("a", 150);
    await call("b", 1);
    await ctx.sleep("pause", "10s");
    await ctx.step("more", () => ctx.setCost(35));
  });
  await t.until((await t.task.delay()).result());
  expect([t.starts, await t.used()]).toEqual([["a@0", "b@1"], 6]);
});

test("each failed try, a step without an estimate and an undo are charged", async () => {
  await using t = await open(async (_, ctx) => {
    await ctx.step("a", (step) => step.setCost(1), { undo: (_, step) => step.setCost(2) });
    const fail = (step: StepContext) => {
      if (step.attempt === 2) step.setCost(4);
      throw new Error("cut off");
    };
    await ctx.step("b", fail, { cost: 20 });
  });
  expect((await t.until((await t.task.delay()).settle())).state).toBe("failed");
  expect(await t.used()).toBe(47);
});

test.each([false, true])(
  "a step that only waited for its budget has not begun (undoIfUnsure: %s)",
  async (undoIfUnsure) => {
    const undone: string[] = [];
    await using t = await open(async (_, ctx) => {
      for (const name of ["first", "second"]) {
        const options = { cost: 150, undo: () => void undone.push(name) };
        if (undoIfUnsure) await ctx.step(name, () => name, { ...options, undoIfUnsure });
        else await ctx.step(name, () => name, options);
      }
    });
    const handle = await t.task.delay();
    await t.clock.advance(20_000);
    expect((await handle.state()).state).toBe("pending");
    await handle.cancel();
    await t.until(handle.settle());
    const { warnings } = await t.app.tasks.retry(handle.id, { dryRun: true });
    expect([undone, warnings]).toEqual([["first"], []]);
  },
);

test("an overdrawn budget holds the next step in its line, until it is raised", async () => {
  await using t = await open(async (call) => {
    await call("a", 10, 150);
    await call("b", 10);
  });
  const handle = await t.task.delay();
  await t.clock.advance(20_000);
  expect(t.starts).toEqual(["a@0"]);
  expect((await handle.state()).state).toBe("pending");
  expect(JSON.stringify(await t.app.tasks.why(handle.id))).toContain("of which 150 is used");
  await t.app.limits.set("llm", { starts: "200/1m" });
  await t.until(handle.result());
  expect([t.starts, await t.used(), t.fences.size]).toEqual([["a@0", "b@0"], 160, 2]);
});

test("parallel steps exceed the budget by one try at most", async () => {
  await using t = await open((call) => Promise.all([..."abcde"].map((name) => call(name, 60))));
  await t.until((await t.task.delay()).result());
  expect(t.starts).toEqual(["a@0", "b@0", "c@1", "d@1", "e@2"]);
});

test("a step that costs more than the whole budget still runs", async () => {
  await using t = await open((call) => call("a", 500).then(() => call("b", 500)));
  await t.until((await t.task.delay()).result());
  expect(t.starts).toEqual(["a@0", "b@1"]);
});

test("a pause holds the next step back", async () => {
  await using t = await open(async (call, ctx) => {
    await ctx.step("pause", async () => void (await ctx.app.limits.pause("llm")));
    await call("a", 10);
  });
  const handle = await t.task.delay();
  await t.clock.advance(130_000);
  expect(JSON.stringify(await t.app.tasks.why(handle.id))).toContain("limit-paused");
  await t.app.limits.resume("llm");
  await t.until(handle.result());
  expect([t.starts, t.fences.size]).toEqual([["a@2"], 2]);
});

test("a try that waits for one budget is not charged to another", async () => {
  const limits = [LLM, { across: "day", starts: "1000/1d", cost: 0 }];
  await using t = await open((call) => call("a", 150).then(() => call("b", 20)), limits);
  await t.until((await t.task.delay()).result());
  expect([t.starts, await t.used("day")]).toEqual([["a@0", "b@1"], 170]);
});

test.each([
  ["a budget with room", { ...LLM, starts: "1000/1m" }],
  ["a limit that is no budget", { across: "llm", starts: "1/1m" }],
])("100 steps need one attempt under %s", { tags: "long" }, async (_, limit) => {
  await using t = await open(async (call) => {
    for (let n = 0; n < 100; n += 1) await call(`s${n}`, 20, 5);
  }, limit);
  await t.until((await t.task.delay()).result());
  expect([t.starts.length, t.starts.at(-1), t.fences.size]).toEqual([100, "s99@0", 1]);
});

test.each([
  [{ cost: -1 }, 0, "Step a: cost must be a number"],
  [{ cost: 1 }, -1, "The cost in setCost must be a number"],
  [{ largeResult: 1 as never }, 0, "Step a: largeResult must be true or false"],
])("bad options are refused: %j, %d", async (options, real, message) => {
  const task = defineTask({
    name: "flow",
    run: (_, ctx) => ctx.step("a", (step) => step.setCost(real), options),
  });
  await expect(runHandler(task)).rejects.toThrow(message);
});

test("largeResult allows 1 MiB for its step alone", { tags: "long" }, async () => {
  const task = defineTask({
    name: "flow",
    async run({ size, largeResult }: { size: number; largeResult: boolean }, ctx) {
      const step = (name: string) => ctx.step(name, () => "x".repeat(size), { largeResult });
      const texts = await Promise.all([..."abc"].map(step));
      await ctx.sleep("pause", "1h");
      return texts.join("").length;
    },
  });
  await using t = await testApp({ tasks: [task], logger: false });
  const inWorker = async (input: Parameters<typeof task.delay>[0]) =>
    t.until((await task.delay(input)).result());
  for (const run of [inWorker, (input: never) => runHandler(task, input)] as (typeof inWorker)[]) {
    expect(await run({ size: 1_000_000, largeResult: true })).toBe(3_000_000);
    await expect(run({ size: 1_100_000, largeResult: true })).rejects.toThrow("at most 1048576");
    await expect(run({ size: 300_000, largeResult: false })).rejects.toThrow("at most 262144");
  }
});

test("largeResult allows 1 MiB for its child alone, also after a manual retry", {
  tags: "long",
}, async () => {
  let isBroken = true;
  const child = defineTask({
    name: "child",
    run: (size: number) => (isBroken ? Promise.reject(new Error("Broken")) : "x".repeat(size)),
  });
  const task = defineTask({
    name: "flow",
    run: async ({ size, largeResult }: { size: number; largeResult: boolean }, ctx) =>
      (await ctx.run(child, size, { largeResult })).length,
  });
  await using t = await testApp({ tasks: [task, child], logger: false });
  const first = await task.delay({ size: 1_000_000, largeResult: true });
  await expect(t.until(first.result())).rejects.toThrow("Broken");
  isBroken = false;
  await first.retry();
  expect(await t.until(first.result())).toBe(1_000_000);
  const run = async (size: number, largeResult: boolean) =>
    t.until((await task.delay({ size, largeResult })).result());
  await expect(run(1_100_000, true)).rejects.toThrow("at most 1048576");
  await expect(run(300_000, false)).rejects.toThrow("at most 262144");
});

import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const child = defineTask({ name: "child", run: (n: number) => n });
const go = defineSignal<unknown>("go");

type Misuse = readonly [what: string, run: (ctx: TaskContext) => unknown, message: RegExp];

const MISUSES: readonly Misuse[] = [
  [
    "the same name twice, with a former name",
    async (ctx) => {
      await ctx.run(child, 1, { formerly: ["old"] });
      await ctx.run(child, 2);
    },
    /child.*as/,
  ],
  [
    "a step inside a step",
    (ctx) => ctx.step("outer", async () => await ctx.step("inner", () => 1)),
    /inner.*inside.*outer/,
  ],
  [
    "a step inside a step, after an await",
    (ctx) =>
      ctx.step("outer", async () => {
        await Promise.resolve();
        return ctx.run(child, 1);
      }),
    /child.*inside.*outer/,
  ],
  [
    "what a catch swallows",
    async (ctx) => {
      await ctx.run(child, 1, { formerly: ["old"] });
      await ctx.run(child, 2).catch(() => {});
    },
    /child.*as/,
  ],
  [
    "what a catch swallows before other steps",
    async (ctx) => {
      for (let iteration = 0; iteration < 3; iteration += 1) {
        try {
          await ctx.run(child, iteration, { formerly: ["old"] });
        } catch {
          await ctx.sleep(`turn ${iteration}`, "1m");
        }
      }
    },
    /child.*ctx\.since/,
  ],
  [
    "what is thrown on as another error",
    async (ctx) => {
      await ctx.run(child, 1, { formerly: ["old"] });
      try {
        await ctx.run(child, 2);
      } catch {
        throw new Error("it did not work");
      }
    },
    /child.*as/,
  ],
  ["a step without await", (ctx) => void ctx.sleep("nap", "1h"), /await/],
  ["a name that is none", (ctx) => ctx.step("", () => 1), /1 to 1000 characters/],
  ["a name that is too long", (ctx) => ctx.step("n".repeat(1_001), () => 1), /1000/],
  ["a function that is none", (ctx) => ctx.step("one", 1 as never), /function/],
  [
    "a branch that is no function",
    (ctx) => ctx.race({ paid: ctx.waitFor(go) as never }),
    /branch paid .* must be a function.*paid: \(\) =>/,
  ],
  ["a race without branches", (ctx) => ctx.race({}), /named functions.*empty/],
  ["a race of an empty list", (ctx) => ctx.race([]), /empty/],
  [
    "options of a race",
    (ctx) => Reflect.apply(ctx.race, ctx, [{ a: () => 1 }, { timeout: "1s" }]),
    /make the timeout a branch/,
  ],
  ["a function in ctx.all", (ctx) => ctx.all({ paid: () => 1 }), /paid of ctx.all/],
  ["a time as a number", (ctx) => ctx.sleep("nap", ctx.now() + 1_000), /nap.*Date/],
  ["a function in the list of a race", (ctx) => ctx.race([() => 1]), /Part 0.*names/],
  [
    "a timeout that is none",
    (ctx) => ctx.step("a", () => 1, { timeout: "soon" as never }),
    /a: .*soon/,
  ],
  ["a pause that is none", (ctx) => ctx.sleep("a while", "soon" as never), /a while.*soon/],
  ["a map of no list", (ctx) => ctx.map(child, 5 as never), /iterable|list/],
  [
    "more steps than are allowed",
    async (ctx) => {
      for (let n = 0; n <= 1_000; n += 1) await ctx.step(`s${n}`, () => n);
    },
    /1,?000/,
  ],
  ["more tasks than are allowed", (ctx) => ctx.map(child, Array(10_001).keys()), /10,?000/],
];

test.each(MISUSES)("misuse: %s is an error that says what to do", async (_what, run, message) => {
  await using world = createWorld();
  const task = defineTask({
    name: "task",
    retry: { attempts: 3 },
    run: async (_: unknown, ctx) => {
      await run(ctx as TaskContext);
    },
  });
  const app = await world.app([task, child]);
  await app.createWorker().start();
  const handle = await task.delay(undefined);
  const end = await world.drive(handle.settle());
  expect(end).toMatchObject({ error: { message: expect.stringMatching(message) } });
  // What is wrong with the steps themselves is not tried again.
  const isFinal = /STEP_(MISUSED|FAILED)/.test((end as { error: { code: string } }).error.code);
  expect(await handle.state()).toMatchObject({ state: "failed", attempt: isFinal ? 1 : 3 });
});

test("misuse: a signal is refused that nobody can get", async () => {
  await using world = createWorld();
  const app = await world.app([child]);
  await app.createWorker().start();
  const handle = await child.delay(1);
  await world.drive(handle.result());
  await expect(handle.signal(go, 1)).rejects.toMatchObject({ code: "TASK_ENDED" });
  await expect(app.tasks.signal("none", "go")).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  await expect(app.tasks.signal("none", "no/name")).rejects.toThrow(/no\/name/);
  const open = await child.delay(1, { in: "1h" });
  await expect(open.signal(go, "x".repeat(300_000))).rejects.toMatchObject({
    code: expect.stringMatching("TOO_LARGE"),
  });
});

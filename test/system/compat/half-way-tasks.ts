/**
 * The workflows that older versions left half-way in `workflows-*.json`. Those records were written
 * with these definitions on a virtual clock, so neither may change.
 */
import type { defineSignal, defineTask } from "../../../src/index.ts";

/** What the workflows need of a version of etask, and of a test. */
export interface Setting {
  readonly defineTask: typeof defineTask;
  readonly defineSignal: typeof defineSignal;
  /** Notes a side effect, and returns its name. */
  did(effect: string): string;
  /** While the records were written, the bank was closed and the slow tasks did not run. */
  readonly isRepaired: boolean;
}

/** Defines them. Each workflow has its name as its id. */
export function defineHalfWay({ defineTask, defineSignal, did, isRepaired }: Setting) {
  const go = defineSignal<string>("go");
  const quick = defineTask({ name: "quick", run: (effect: string) => did(effect) });
  const slow = defineTask({ name: "slow", queue: "slow", run: (effect: string) => did(effect) });
  const bank = (effect: string) => {
    if (!isRepaired) throw new Error("The bank is closed.");
    return did(effect);
  };
  const item = defineTask({ name: "item", run: (n: number) => (n < 3 ? did : bank)(`item ${n}`) });
  const flows = [
    defineTask({
      name: "sleeps",
      run: async (_: undefined, ctx) => [
        await ctx.step("first step", () => did("sleeps 1")),
        await ctx.run(quick, "sleeps 2"),
        await ctx.sleep("a day", "1d"),
        await ctx.step("last", () => did("sleeps 3")),
      ],
    }),
    defineTask({
      name: "listens",
      run: async (_: undefined, ctx) => [
        await ctx.waitFor(go, { as: "read" }),
        await ctx.run(slow, "listens 1"),
        await ctx.waitFor(go, { as: "unread" }),
        await ctx.waitFor(go, { as: "never", timeout: "1h" }),
      ],
    }),
    defineTask({
      name: "branches",
      run: (_: undefined, ctx) =>
        ctx.all([
          ctx.run(slow, ctx.run(quick, "branches 1")),
          ctx.step("own", () => did("branches 2")),
        ]),
    }),
    defineTask({
      name: "raced",
      async run(_: undefined, ctx) {
        const first = await Promise.race([ctx.sleep("long", "1h"), ctx.run(quick, "raced 1")]);
        return [first, await ctx.run(slow, "raced 2")];
      },
    }),
    defineTask({
      name: "retries",
      retry: { attempts: 3, delay: "1h", backoff: "constant" },
      run: async (_: undefined, ctx) => [
        await ctx.step("reserve", () => did("retries 1")),
        await ctx.step("charge", () => bank("retries 2")),
      ],
    }),
    defineTask({
      name: "maps",
      async run(_: undefined, ctx) {
        const done = await ctx.map(quick, ["maps 1", "maps 2", "maps 3"], { chunk: 2 });
        const rest = await ctx.map(slow, ["maps 4", "maps 5", "maps 6"], { open: 2 });
        return [...(await done.toArray()), ...(await rest.toArray())];
      },
    }),
    defineTask({
      name: "failed",
      run: async (_: undefined, ctx) => (await ctx.map(item, [1, 2, 3], { open: 1 })).toArray(),
    }),
  ];
  return { go, flows, tasks: [quick, slow, item, ...flows] };
}

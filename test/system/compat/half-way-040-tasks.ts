/**
 * The tasks that 0.4.0 left half-way in `workflows-dcff73f7.json`. Those records were written with
 * these definitions on a virtual clock, so neither may change.
 */
import type * as current from "../../../src/index.ts";
import type { Setting } from "./half-way-tasks.ts";

/** The key with which the task `secret` was encrypted. */
export const CODEC_KEY = Buffer.alloc(32, 7).toString("base64");

/** Defines them with a release. Nobody served the queue `slow` while the records were written. */
export function defineHalfWay040(
  { again, defineSignal, defineStream, defineTask, FinalError }: typeof current,
  { did, isRepaired }: Pick<Setting, "did" | "isRepaired">,
) {
  const item = defineSignal<string>("item");
  const words = defineStream<string>("words");
  const retry = { attempts: 3, delay: "1h", backoff: "constant" } as const;
  const bank = (effect: string) => {
    if (!isRepaired) throw new Error("The bank is closed.");
    return did(effect);
  };
  const flow = (name: string, run: (input: string, ctx: current.TaskContext) => unknown) =>
    defineTask({ name, run, retention: "7d", tags: () => [`flow:${name}`] });
  const payout = defineTask({ name: "payout", queue: "slow", run: did });
  const pay = (ctx: current.TaskContext, batch: string) =>
    ctx.map(payout, [`${batch} 1`, `${batch} 2`]);
  const tasks = [
    payout,
    defineTask({ name: "budgeted", limit: { starts: "10/1h", cost: 6 }, run: did }),
    flow("payroll", async (name, ctx) => {
      const rate = await ctx.step("quote", () => (isRepaired ? "new" : "old"));
      await pay(ctx, `${name} ${rate}`);
    }),
    flow("loop", async (rate, ctx) => {
      const paid = pay(ctx, `loop ${rate}`);
      if (rate === "new") return void (await paid);
      await Promise.race([paid, ctx.waitFor(item)]);
      return again("new");
    }),
    flow("order", async (address, ctx) => {
      await ctx.step("reserve", () => did(`reserve ${address}`));
      await ctx.step("charge", ({ id }) => bank(did(`key ${id}`) && `charge ${address}`), {
        retry,
      });
    }),
    flow("trip", async (_, ctx) => {
      await ctx.step("book", () => did("book"), { undo: () => bank("refund"), retry });
      throw new FinalError("There is no hotel.");
    }),
    flow("cart", async (user, ctx) => {
      await ctx.step("open", () => {
        if (user === "blocked" && !isRepaired) throw new FinalError("The user is blocked.");
      });
      if (user === "hasty") return void (await ctx.sleep("browse", "1s"));
      const wanted = await ctx.waitFor(item);
      return ctx.step("buy", () => did(`${user} buys ${wanted}`));
    }),
    flow("approval", async (_, ctx) => {
      const approval = await ctx.callback("approve");
      await ctx.step("ask", () => ctx.stream(words).write(approval.token));
      const answer = await approval.result();
      await ctx.step("thank", () => ctx.stream(words).write(`${answer}, thanks`));
    }),
  ];
  return { item, words, tasks };
}

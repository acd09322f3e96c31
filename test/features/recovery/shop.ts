/** Tasks that fail in ways after which a retry could do harm. */
import { type BaseTask, defineTask, type TaskContext } from "../../../src/index.ts";

/** `done` lists the effects. Set `state.isDown` to false to mend the failures. */
export function defineShop() {
  const done: string[] = [];
  const state = { isDown: true };
  const note = (what: string) => () => void done.push(what);
  const flaky = (what: string) => () => {
    if (state.isDown) throw new Error("Refused.");
    done.push(what);
  };
  const mail = defineTask({ name: "mail", run: (text: string) => void done.push(text) });
  const plain = defineTask({ name: "plain", run: flaky("plain") });
  /** Gets a caution. */
  const payout = defineTask({
    name: "payout",
    atMostOnce: true,
    run() {
      done.push("payout");
      if (state.isDown) throw new Error("socket hang up");
    },
  });
  /** Gets a warning: the receipt would get the record of the other mail. */
  const order = defineTask({
    name: "order",
    async run(_: unknown, ctx: TaskContext) {
      try {
        await ctx.step("charge", flaky("charge"));
      } catch (error) {
        await ctx.run(mail, "declined");
        throw error;
      }
      await ctx.run(mail, "receipt");
    },
  });
  const tasks = [mail, plain, payout, order] as BaseTask[];
  return { done, state, note, flaky, mail, tasks };
}

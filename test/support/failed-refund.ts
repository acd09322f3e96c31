import { defineTask } from "../../src/task/define/task.ts";

/** A workflow that fails, and whose undo fails while `bank.hasLeftNodeDown`. */
export function defineFailingRefund(bank = { isDown: true }) {
  const undo = () => {
    if (bank.isDown) throw new Error("the card is blocked");
  };
  return defineTask({
    name: "order",
    retry: { attempts: 1 },
    run: async (_: undefined, ctx) => {
      await ctx.step("charge", () => 1, { undo });
      throw new Error("out of stock");
    },
  });
}

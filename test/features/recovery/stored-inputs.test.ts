import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

test.each(["run", "map"])(
  "a plain retry keeps the steps of a child with -0: ctx.%s",
  async (how) => {
    const charges: string[] = [];
    let isMailDown = true;
    const bill = defineTask<{ lines: number[] }>({
      name: "bill",
      async run(_, ctx) {
        await ctx.step("charge", ({ id }) => void charges.push(id));
        await ctx.step("mail", () => (isMailDown ? Promise.reject(new Error("down")) : "sent"));
      },
    });
    const input = { lines: [5_000, -0] };
    const order = defineTask<void>({
      name: "order",
      async run(_, ctx) {
        await (how === "run" ? ctx.run(bill, input) : ctx.map(bill, [input]));
      },
    });
    await using t = await testApp({ tasks: [bill, order], logger: false });
    const handle = await order.delay();
    expect((await t.until(handle.settle())).state).toBe("failed");
    isMailDown = false;
    await t.app.tasks.retry(handle.id);
    await t.until(handle.result());
    expect(charges).toHaveLength(1);
  },
);

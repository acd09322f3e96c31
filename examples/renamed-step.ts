/** A deploy renames a step while an order waits. With `formerly`, the order is charged once. */
import { defineTask } from "etask";
import { testApp } from "etask/testing";

const charge = (customer: string) => console.log(`charges ${customer}`);

const before = defineTask({
  name: "order",
  async run(customer: string, ctx) {
    await ctx.step("charge", () => charge(customer));
    await ctx.sleep("packing", "1d");
    return `shipped to ${customer}`;
  },
});

const after = defineTask({
  name: "order",
  async run(customer: string, ctx) {
    await ctx.step("pay", () => charge(customer), { formerly: ["charge"] });
    await ctx.sleep("packing", "1d");
    return `shipped to ${customer}`;
  },
});

await using t = await testApp({ tasks: [before] });
const older = await before.delay("Anna");
await t.skip("1h");
await t.restart({ tasks: [after] });
const newer = await after.delay("Ben");
console.log(await t.until(older.result()));
console.log(await t.until(newer.result()));

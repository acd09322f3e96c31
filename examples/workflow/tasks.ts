/** An order that is paid, packed, approved and shipped. Each line names its process. */
import { setTimeout as sleep } from "node:timers/promises";
import { defineSignal, defineTask } from "etask";

/** An order. */
export interface Order {
  readonly id: string;
  readonly total: number;
}

const say = (text: string) => console.log(`  process ${process.pid}: ${text}`);

export const charge = defineTask({
  name: "charge",
  run: (order: Order) => {
    say(`charges ${order.total} for ${order.id}`);
    return { receipt: `receipt of ${order.id}` };
  },
});

export const pack = defineTask({
  name: "pack",
  run: async (order: Order) => {
    say(`packs ${order.id}`);
    await sleep(500);
    return { box: 7 };
  },
});

export const ship = defineTask({
  name: "ship",
  run: async ({ box }: { box: number }, ctx) => {
    say(`ships box ${box}, which takes a while`);
    ctx.progress(10);
    await sleep(2_000);
    return `tracking ${box}`;
  },
});

export const approved = defineSignal<{ by: string }>("approved");

export const order = defineTask({
  name: "order",
  async run(input: Order, ctx) {
    const shelf = await ctx.step("reserve", ({ id }) => {
      say(`reserves the goods of ${input.id}, with the idempotency key ${id}`);
      return 3;
    });
    const { paid, packed } = await ctx.all({
      paid: ctx.run(charge, input),
      packed: ctx.run(pack, input),
    });
    const first = await ctx.race({
      approved: () => ctx.waitFor(approved),
      late: () => ctx.sleep("deadline", "14d"),
    });
    if (first.name === "late") return { ...paid, shelf };
    const tracking = await ctx.run(ship, packed);
    return { ...paid, shelf, tracking, approvedBy: first.value?.by };
  },
});

/** All of them, for the apps. */
export const tasks = [order, charge, pack, ship];

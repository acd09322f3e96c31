/** A removal never deletes an undo that was retried after the removal had read it. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createWorld, type World } from "../../support/world.ts";

/** An order that has failed, with children whose refunds have failed too. */
async function failOrder(world: World, children: number) {
  const bank = { isDown: true, refunds: 0 };
  const undo = async () => {
    if (bank.isDown) throw new Error("The bank is down.");
    await world.clock.sleep(1_000);
    bank.refunds += 1;
  };
  const pay = defineTask({
    name: "pay",
    async run(_: undefined, ctx) {
      await ctx.step("charge", () => 1, { undo, undoRetry: { attempts: 1 } });
      throw new Error("Sold out.");
    },
  });
  const order = defineTask({
    name: "order",
    retention: "1m",
    async run(_: undefined, ctx) {
      const names = Array.from({ length: children }, (_, at) => `pay${10 + at}`);
      await Promise.allSettled(names.map((as) => ctx.run(pay, undefined, { as })));
      throw new Error("Not paid.");
    },
  });
  let retry: (() => Promise<unknown>) | undefined;
  /** Lets the retry commit just before the first write of a removal. */
  class Overtaken extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
      const first = keys.includes("removing/o") || keys.includes("task/o#spec") ? retry : undefined;
      if (first) retry = undefined;
      await first?.();
      return this.below.commit(parts);
    }
  }
  const operator = await world.app([], { beat: false });
  const app = await world.app([pay, order], { decorate: (store) => new Overtaken(store) });
  await world.drive(app.createWorker({ concurrency: 50 }).start());
  await world.drive((await world.drive(order.delay(undefined, { id: "o" }))).settle());
  bank.isDown = false;
  retry = () => operator.tasks.retry(`o/pay${9 + children}`);
  return { app, bank, wasRetried: () => retry === undefined };
}

test("remove: it is refused if an undo below was just retried", async () => {
  await using world = createWorld();
  const { app, bank } = await failOrder(world, 1);
  await expect(world.drive(app.tasks.remove("o"))).rejects.toMatchObject({ code: "TASK_RUNNING" });
  await world.until(() => bank.refunds === 1);
  expect(await app.tasks.get("o")).toMatchObject({ state: "failed" });
});

test("remove: with more failed undos than guards, it waits for the one that was retried", async () => {
  await using world = createWorld();
  const { app, bank } = await failOrder(world, 22);
  await expect(world.drive(app.tasks.remove("o"))).rejects.toMatchObject({
    code: "TASK_RUNNING",
    message: expect.stringContaining("The Beat finishes the removal"),
  });
  await world.until(async () => (await world.store.get("task/o#spec")) === undefined);
  expect(bank.refunds).toBe(1);
});

test("retention: it waits for an undo that was just retried", async () => {
  await using world = createWorld();
  const { bank, wasRetried } = await failOrder(world, 1);
  await world.until(async () => (await world.store.get("task/o#spec")) === undefined);
  expect([wasRetried(), bank.refunds]).toEqual([true, 1]);
});

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;

test("memory: a handler that sleeps leaves nothing of itself behind", async () => {
  await using world = createWorld();
  const held: WeakRef<object>[] = [];
  const task = defineTask({
    name: "task",
    run: async (n: number, ctx) => {
      const large = { bytes: new Uint8Array(100_000), n };
      held.push(new WeakRef(large));
      const race = Promise.race([ctx.sleep("long", "30d"), ctx.sleep("longer", "60d")]);
      await Promise.all([race, ctx.step("one", () => large.n)]);
      return large.bytes.length;
    },
  });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 10 }).start();
  for (let n = 0; n < 100; n += 1) await task.delay(n, { id: `t${n}` });
  const asleep = async () => (await app.tasks.list({ state: "scheduled" })).items.length;
  await world.until(async () => (await asleep()) === 100);
  await world.clock.advance(5_000);
  // A reference is kept until the turn that made it, or read it, is over.
  await new Promise(setImmediate);
  collect();
  expect(held).toHaveLength(100);
  expect(held.filter((each) => each.deref() !== undefined).length).toBeLessThan(5);
});

test("memory: a child that has ended keeps no block of Node's buffer pool", async () => {
  await using world = createWorld();
  const blocks: WeakRef<object>[] = [];
  const child = defineTask({
    name: "child",
    run: () => {
      // As a busy application does, it uses up a block. The child's state then lies in the next.
      const { buffer } = Buffer.allocUnsafe(8);
      let next = buffer;
      while (next === buffer) next = Buffer.allocUnsafe(1_024).buffer;
      blocks.push(new WeakRef(next));
    },
  });
  const parent = defineTask({
    name: "parent",
    run: (_: undefined, ctx) => ctx.run(child, undefined),
  });
  const app = await world.app([child, parent]);
  await world.drive(app.createWorker().start());
  for (let n = 0; n < 50; n += 1) {
    const handle = await world.drive(parent.delay(undefined));
    await world.drive(handle.result());
  }
  await world.clock.advance(5_000);
  await new Promise(setImmediate);
  collect();
  expect(blocks).toHaveLength(50);
  expect(blocks.filter((each) => each.deref() !== undefined).length).toBeLessThan(10);
});

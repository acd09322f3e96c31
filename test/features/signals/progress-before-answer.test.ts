import { expect, test } from "vitest";
import { createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { createVirtualClock, testApp } from "../../../src/testing/index.ts";

const add = defineSignal<number, number>("add");
const ITEMS = [1, 2, 3];
const cart = defineTask({
  name: "cart",
  async run(saves: boolean, ctx) {
    for (const item of ITEMS) {
      await ctx.waitFor(add, { as: `add ${item}` });
      ctx.progress({ adding: item });
      ctx.progress({ added: item });
      if (saves) await ctx.step(`save ${item}`, () => {});
      ctx.answer(add, item);
    }
  },
});

test.each([0, 100, 400])("progress precedes an answer if its write takes %i ms", async (ms) => {
  const clock = createVirtualClock();
  class SlowProgress extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
      if (keys.some((key) => key.endsWith(taskKey("cart", "progress")))) await clock.sleep(ms);
      return super.commit(parts);
    }
  }
  await using store = new SlowProgress(createMemoryStorage({ clock }).open());
  const app = await createApp({ store, tasks: [cart], clock, logger: false });
  await app.createWorker().start();
  const task = await cart.delay(false, { id: "cart" });
  const seen = [];
  for (const item of ITEMS) {
    seen.push(await clock.until(task.ask(add, item).then(() => app.tasks.get("cart"))));
  }
  await clock.until(app.close());
  expect(seen).toMatchObject(ITEMS.map((added) => ({ progress: { detail: { added } } })));
});

test("progress precedes an answer if testApp replays between them", async () => {
  await using t = await testApp({ tasks: [cart], logger: false });
  const task = await cart.delay(true);
  for (const added of ITEMS) {
    const seen = await t.until(task.ask(add, added).then(() => t.app.tasks.get(task.id)));
    expect(seen).toMatchObject({ progress: { detail: { added } } });
  }
});

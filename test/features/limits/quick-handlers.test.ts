import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { allSubqueuesRange } from "../../../src/task/keys/limit-keys.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Handlers end at once and the store takes time, so the worker takes tasks ahead. */
async function createQueue(world: World, beforeRefill?: () => Promise<void>) {
  const wait = (ms: number) => new Promise<void>((resolve) => world.clock.after(ms, resolve));
  class SlowStore extends PassingStore {
    override async range(...args: Parameters<Store["range"]>) {
      if (args[0].start.startsWith(`${allSubqueuesRange("default").start}u/`)) {
        await (beforeRefill?.() ?? wait(1));
      }
      return super.range(...args);
    }

    override async commit(...args: Parameters<Store["commit"]>) {
      await wait(2);
      return super.commit(...args);
    }
  }
  const started: string[] = [];
  const run = (label: string) => void started.push(label);
  const tasks = {
    p: defineTask<string>({ name: "p", run }),
    u: defineTask<string>({ name: "u", run, limit: { running: 500 } }),
    k: defineTask<string>({ name: "k", run, limit: { key: () => "a", running: 500 } }),
  };
  const app = await world.app(Object.values(tasks), { decorate: (store) => new SlowStore(store) });
  return {
    async add(type: keyof typeof tasks, labels: string, priority = 5) {
      await world.drive(tasks[type].delayMany([...labels], { priority }));
    },
    async firstStarts(count: number) {
      await world.drive(app.createWorker({ concurrency: 1 }).start());
      await world.until(() => started.length >= count);
      return started.slice(0, count).join("");
    },
  };
}

test("quick handlers: tasks with and without limits start by priority", async () => {
  await using world = createWorld();
  const queue = await createQueue(world);
  for (const priority of [1, 9, 5]) {
    for (const type of ["k", "u", "p"] as const) {
      await queue.add(type, `${priority}${priority}`, priority);
    }
  }
  expect(await queue.firstStarts(18)).toBe("999999555555111111");
});

test.each([40, 300])("quick handlers: a line of %i tasks keeps its place by age", async (count) => {
  await using world = createWorld();
  const queue = await createQueue(world);
  await queue.add("u", "u".repeat(count));
  await queue.add("k", "kk");
  await queue.add("p", "pp");
  expect(await queue.firstStarts(count)).toBe("u".repeat(count));
});

test.each([
  ["fails", () => Promise.reject(new Error("The read failed."))],
  ["hangs", () => new Promise<void>(() => {})],
])("quick handlers: other tasks start if the read of a line %s", async (_, read) => {
  await using world = createWorld();
  const queue = await createQueue(world, read);
  await queue.add("u", "u".repeat(40));
  await queue.add("p", "pp");
  const before = world.clock.now();
  expect(await queue.firstStarts(10)).toBe("uuuuuuuupp");
  expect(world.clock.now() - before).toBeLessThan(250);
});

import { expect, test } from "vitest";
import type { Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const QUEUES = Array.from({ length: 10 }, (_, n) => `q${n}`);
const IDLE_S = 300;

test("worker: idle ones read less than once a second, and soon find what a full one leaves", async () => {
  await using world = createWorld();
  const stores: TroubledStore[] = [];
  const decorate = (inner: Store) => {
    const store = new TroubledStore(inner);
    stores.push(store);
    return store;
  };
  const held = defineHeldTask<number>("t");
  const quick = defineTask({ name: "t", run: (n: number) => n });
  const options = { beat: false, decorate };
  const full = await world.app([held.task], options);
  const free = await world.app([quick], options);
  await full.createWorker({ queues: QUEUES, concurrency: 1 }).start();
  await free.createWorker({ queues: QUEUES, concurrency: 100 }).start();
  await world.clock.advance(60_000);
  const reads = () => stores.map((store) => store.reads.length);
  const before = reads();
  await world.clock.advance(IDLE_S * 1_000);
  for (const [index, count] of reads().entries()) {
    expect(count - (before[index] ?? 0)).toBeLessThan(IDLE_S);
  }

  for (let round = 0; round < 10; round += 1) {
    const tasks = await Promise.all(
      QUEUES.map((queue, n) => full.tasks.enqueue("t", n, { queue, id: `${round}/${n}` })),
    );
    await world.clock.advance(2_600);
    const states = await Promise.all(tasks.map((task) => task.state()));
    const left = states.filter(({ state }) => state !== "succeeded");
    expect(left.map(({ state }) => state)).toEqual(round === 0 ? ["running"] : []);
    await world.clock.advance(30_000 * world.random.next());
  }
});

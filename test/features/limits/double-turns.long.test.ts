import { expect, test } from "vitest";
import type { Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { Meter } from "../../system/cost/meter.ts";

const CUSTOMERS = 60;
const ROUNDS = 30;

test.each([1, 2, 3])(
  "a key that two workers serve at once has no growing lead: seed %i",
  async (seed) => {
    await using world = createWorld(seed);
    const { clock, random } = world;
    const order: number[] = [];
    const task = defineTask({
      name: "video",
      limit: { ready: 1, key: (customer: number) => `c${customer}` },
      run: (customer: number) => {
        order.push(customer);
        return clock.sleep(Math.round(1_000 + 4_000 * random.next()));
      },
    });
    await world.app([task], { beat: false });
    const inputs = Array.from({ length: 2 * ROUNDS * CUSTOMERS }, (_, at) => at % CUSTOMERS);
    await world.drive(task.delayMany(inputs));
    const decorate = (store: Store) => new Meter(store, { travel: () => clock.sleep(50) });
    const open = () => world.app([task], { beat: false, decorate });
    const apps = [await open(), await open()];
    const workers = apps.map((app) => app.createWorker({ concurrency: 5, idle: false }));
    await world.drive(Promise.all(workers.map((worker) => worker.start())));
    await world.until(() => order.length >= ROUNDS * CUSTOMERS);

    const starts = new Array<number>(CUSTOMERS).fill(0);
    const spreads = order.map((customer) => {
      starts[customer] = (starts[customer] ?? 0) + 1;
      return Math.max(...starts) - Math.min(...starts);
    });
    // Rounds overlap at their ends, and a double turn counts until the next one is skipped.
    expect(Math.max(...spreads)).toBeLessThanOrEqual(3);
  },
);

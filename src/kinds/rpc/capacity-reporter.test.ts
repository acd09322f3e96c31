import { expect, test } from "vitest";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { type AgentSlots, CapacityReporter } from "./capacity-reporter.ts";

test("capacity: a call that ends while the agent is saying that it is full is not missed", async () => {
  const clock = createVirtualClock();
  const slots = { free: 1, callsMax: 1, room: { idle: true } as AgentSlots["room"] };
  const reported: number[] = [];
  const report = async ({ free }: Pick<AgentSlots, "free">) => {
    await clock.sleep(10);
    reported.push(free);
  };
  const [capacityReporter, stop] = [new CapacityReporter(), new AbortController()];
  const world = { clock, random: createSeededRandom(1) };
  const running = capacityReporter.run(
    { slots, report, firstWaiting: async () => undefined },
    world,
    stop.signal,
  );
  capacityReporter.noteFreeSlot();
  await clock.advance(1_000);

  slots.free = 0;
  capacityReporter.notify();
  await clock.advance(5);
  slots.free = 1;
  capacityReporter.noteFreeSlot();
  await clock.advance(1_000);
  expect(reported).toEqual([0, 1]);
  stop.abort();
  await running;
});

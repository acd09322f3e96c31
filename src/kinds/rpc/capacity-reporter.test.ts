import { expect, test } from "vitest";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { CapacityReporter, type Places } from "./capacity-reporter.ts";

test("room: a call that ends while the agent is saying that it is full is not missed", async () => {
  const clock = createVirtualClock();
  const places = { free: 1, callsMax: 1, room: { idle: true } as Places["room"] };
  const reported: number[] = [];
  const report = async ({ free }: Pick<Places, "free">) => {
    await clock.sleep(10);
    reported.push(free);
  };
  const [capacityReporter, stop] = [new CapacityReporter(), new AbortController()];
  const world = { clock, random: createSeededRandom(1) };
  const running = capacityReporter.run(
    { places, report, waits: async () => undefined },
    world,
    stop.signal,
  );
  capacityReporter.freed();
  await clock.advance(1_000);

  places.free = 0;
  capacityReporter.notify();
  await clock.advance(5);
  places.free = 1;
  capacityReporter.freed();
  await clock.advance(1_000);
  expect(reported).toEqual([0, 1]);
  stop.abort();
  await running;
});

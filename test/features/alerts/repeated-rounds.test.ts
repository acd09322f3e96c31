import { expect, test } from "vitest";
import { diagnose, ReadCache } from "../../../src/diagnosis/diagnose.ts";
import { defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { Traffic, TrafficStore } from "../../system/cost/traffic.ts";

test("repeated rounds find what a fresh diagnosis finds, and read no task again", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "mail", run: () => Promise.reject(new Error("No.")) });
  const app = await world.app([task], { beat: true });
  await world.drive(app.createWorker({ queues: ["default"], idle: false }).start());
  const later = Array.from({ length: 250 }, (_, n) => task.delay(undefined, { in: `${n + 1}h` }));
  const unserved = task.delayMany(Array.from({ length: 120 }), { queue: "unserved" });
  await world.drive(Promise.all([task.delay(), unserved, ...later]));

  const traffic = new Traffic();
  await using cache = new ReadCache(new TrafficStore(app.store, traffic), world.clock);
  for (let round = 0; round < 10; round += 1) {
    if (round === 4) traffic.clear();
    await world.clock.advance(10_000);
    const findings = await diagnose(app.store, world.clock, { cache });
    expect(findings).toEqual(await diagnose(app.store, world.clock));
    expect(findings.map(({ code }) => code)).toContain("failed");
  }
  const { calls, counted, table } = traffic.read();
  expect(calls, table).toBeLessThanOrEqual(12);
  expect(counted).toBe(0);
});

import { expect, test } from "vitest";
import { systemRandom } from "../../../base/values/random.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { Arbiter } from "./arbiter.ts";

test("arbiter: after a slow read, a retry is still taken while it is left to others", () => {
  const clock = createVirtualClock();
  const arbiter = new Arbiter({
    runtime: { clock, random: systemRandom },
    worker: "second",
    queues: ["q"],
    workers: new Map(),
    hasFreeSlot: () => true,
    wake() {},
  });
  arbiter.storeTimes.noteRead(1_000);
  const waitMs = (attempt: number) => {
    const task = { position: { queue: "q" }, record: { attempt }, modRevision: 5 };
    return (
      arbiter.eligibility(task as ReadyEntry, ["first", "second"]).at - arbiter.sightings.timeOf(5)
    );
  };
  expect(waitMs(0)).toBe(5_000);
  expect(waitMs(1)).toBe(150);
});

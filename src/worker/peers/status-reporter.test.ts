import { expect, test } from "vitest";
import type { HeadroomRecord } from "../../task/records/process-records.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { StatusReporter } from "./status-reporter.ts";

/** A host whose load changes every 7 s, for 140 s. */
async function reportsOfFlappingHost(hasSeenIdleTask: boolean) {
  const clock = createVirtualClock();
  const headroom = { record: undefined as HeadroomRecord | undefined, obstacles: [] };
  const counts = { reports: 0, changes: 0 };
  const reporter = new StatusReporter({
    clock,
    worker: "w",
    presence: { change: () => void counts.reports++ },
    headroom,
    slots: { capacity: 3, hanging: 0 },
    hasSeenIdleTask: () => hasSeenIdleTask,
    headroomChanged: () => void counts.changes++,
  });
  for (let second = 0; second < 140; second += 1) {
    const idle = Math.floor(second / 7) % 2 === 0;
    headroom.record = { idle, why: [], cpu: 0, memoryFree: 1, eventLoopDelayMs: second, at: 0 };
    reporter.update();
    await clock.advance(1_000);
  }
  return counts;
}

test("status: beside idle tasks, every change of the host is reported", async () => {
  expect(await reportsOfFlappingHost(true)).toEqual({ reports: 20, changes: 20 });
});

test("status: without idle tasks, the host is reported once a minute", async () => {
  expect(await reportsOfFlappingHost(false)).toEqual({ reports: 3, changes: 20 });
});

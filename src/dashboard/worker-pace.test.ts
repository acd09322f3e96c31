import { expect, test } from "vitest";
import { Statistics } from "../task/records/statistics.ts";
import { paceOf } from "./worker-pace.ts";

/** The statistics of a worker whose tasks take as long as given, with one failure. */
function did(runs: Readonly<Record<string, readonly number[]>>) {
  const statistics = new Statistics();
  for (const [name, times] of Object.entries(runs)) {
    for (const ranMs of times) statistics.note({ queue: "q", name, ranMs }, "succeeded");
  }
  statistics.note({ queue: "q", name: "other", ranMs: 0 }, "failed");
  return statistics.kinds;
}

test("pace of a worker: compared with the others kind by kind", () => {
  const byWorker = new Map([
    ["slow", did({ resize: [800, 800, 800, 800, 800] })],
    ["quick", did({ resize: [100, 100], film: [60_000] })],
  ]);
  expect(paceOf(byWorker, "slow", 3)).toMatchObject({
    count: 6,
    failed: 1,
    retried: 0,
    perMinute: 2,
    timesOthers: 8,
    kinds: [
      { name: "resize", count: 5, runMs: 800, othersMs: 100 },
      { name: "other", count: 1, failed: 1 },
    ],
  });
  // Its film is long, which says nothing of the worker, and it has done little.
  const quick = paceOf(byWorker, "quick", 0);
  expect(quick).toMatchObject({ count: 4, perMinute: undefined, timesOthers: undefined });
  expect(quick.kinds[0]).toMatchObject({ name: "film", othersMs: undefined });
  expect(paceOf(byWorker, "new", 1)).toMatchObject({ count: 0, perMinute: 0, kinds: [] });
});

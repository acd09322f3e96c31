import { beforeAll, describe, expect, test } from "vitest";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";
import { idleHour, type Situation, THINGS } from "./idle-hour.ts";

type Thing = Situation["thing"];
type Hour = Awaited<ReturnType<typeof idleHour>>;

/** More than a page of each periodic read. */
const N = extent(40, 200);
/** Indexes hold a copy of the first size, but not of the second. */
const LARGE_BYTES = extent([3_000], [3_000, 16_000]);
const TASKS = (Object.keys(THINGS) as Thing[]).filter(
  (thing) => thing !== "nothing" && thing !== "queues",
);
/** The things that the checks for lost events read. */
const CHECKED: Thing[] = ["limited", "deferred", "unknown"];

/** The most that the scan for damage adds, which grows until it reads full pages. */
const SCAN = { calls: 850, bytes: 120_000 };
/** The budget of the periodic diagnosis for an hour. */
const DIAGNOSIS_BYTES = 18_000_000;

function expectAtMost(factor: number, hour: Hour, base: Hour) {
  const tables = `${hour.table}\ninstead of\n${base.table}`;
  expect(hour.calls, tables).toBeLessThanOrEqual(factor * base.calls);
  expect(hour.bytes, tables).toBeLessThanOrEqual(factor * base.bytes);
  expect(hour.counted, tables).toBeLessThanOrEqual(factor * base.counted);
}

describe.each([
  { isLossy: false, things: TASKS, calls: 6_400, bytes: 300_000, checks: 0 },
  { isLossy: true, things: extent(CHECKED, TASKS), calls: 15_700, bytes: 1_100_000, checks: 5_000 },
])("an idle hour, lossy: $isLossy", { timeout: 2 * HANG_MS }, (store) => {
  // `checks`: the reads for the watches that stored tasks add, of which awaited keys make 4,320.
  const { isLossy, things, checks, ...most } = store;
  let empty: Hour;
  beforeAll(async () => {
    empty = await idleHour({ thing: "nothing", isLossy });
  });

  test("of an empty store keeps its bounds", () => {
    expectAtMost(1, empty, { ...most, counted: 0, table: JSON.stringify(most) });
  });

  test.each(things)("grows neither with the number nor the size: %s", async (thing) => {
    // Each of the eight shards has a page of its own.
    const count = thing === "unknown" ? 400 : N;
    const few = await idleHour({ thing, isLossy, count });
    const many = await idleHour({ thing, isLossy, count: 10 * count });
    expectAtMost(1.2, many, few);
    expectAtMost(2, many, { ...empty, bytes: empty.bytes + SCAN.bytes });
    expect(many.calls, many.table).toBeLessThanOrEqual(empty.calls + SCAN.calls + checks);
    for (const inputBytes of LARGE_BYTES) {
      expectAtMost(1.01, await idleHour({ thing, isLossy, count, inputBytes }), few);
    }
  });

  test("does not grow with the number of served queues", async () => {
    const many = await idleHour({ thing: "nothing", isLossy, served: 20 });
    expect(many.calls, many.table).toBeLessThanOrEqual(1.02 * empty.calls);
  });

  test("grows with each running agent by little more than its lease", async () => {
    const { calls, table } = await idleHour({ thing: "nothing", isLossy, agents: 2 });
    expect((calls - empty.calls - 3_600) / 2, table).toBeLessThan(isLossy ? 3_700 : 2_600);
  });

  test("has no further calls for paused queues", async () => {
    const few = await idleHour({ thing: "queues", isLossy, count: 3 });
    const many = await idleHour({ thing: "queues", isLossy, count: 30, inputBytes: 3_000 });
    expect(many.calls, many.table).toBeLessThanOrEqual(1.2 * few.calls);
  });
});

describe("an idle hour with alerts", { timeout: 2 * HANG_MS }, () => {
  test("of an empty store keeps its bounds", async () => {
    const most = { calls: 21_500, bytes: 1_100_000, counted: 0 };
    const hour = await idleHour({ thing: "nothing", hasAlerts: true });
    expectAtMost(1, hour, { ...most, table: JSON.stringify(most) });
  });

  const sampled: Thing[] = ["delayed", "limited", "sleeping"];
  test.each(sampled)("hardly grows with the number of tasks: %s", async (thing) => {
    const few = await idleHour({ thing, count: N, inputBytes: 3_000, hasAlerts: true });
    const many = await idleHour({ thing, count: 10 * N, inputBytes: 3_000, hasAlerts: true });
    // A finding says how many tasks wait, so the server counts them.
    expectAtMost(1.2, many, { ...few, counted: 10 * few.counted });
    expect(many.bytes, many.table).toBeLessThanOrEqual(DIAGNOSIS_BYTES / 3);
  });

  const others = extent<Thing[]>(["schedules"], TASKS).filter((thing) => !sampled.includes(thing));
  test.each<Thing>([...others, "queues"])("keeps the diagnosis's budget: %s", async (thing) => {
    const count = thing === "queues" ? 30 : 10 * N;
    const { bytes, table } = await idleHour({ thing, count, inputBytes: 3_000, hasAlerts: true });
    // The bytes here also include requests, and all other loops.
    expect(bytes, table).toBeLessThanOrEqual(1.2 * DIAGNOSIS_BYTES);
  });
});

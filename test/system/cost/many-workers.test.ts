import { describe, expect, test } from "vitest";
import { Cluster, type Load } from "./cluster.ts";
import { costsOf } from "./fleet.ts";

const WORKERS = 16;
const CONCURRENCY = 3;
/** A take and an outcome, and a margin for lost races and for reports of free slots. */
const COMMITS_MAX = 2.5;
/** A backlog of limited tasks has more races, whose number varies with the seed. */
const LIMITED_BACKLOG_COMMITS_MAX = 2.6;

/** 2 s on average. */
const MIXED_MS = [200, 500, 1_300, 2_000, 6_000];
const CAPACITY_PER_SECOND = (WORKERS * CONCURRENCY) / 2;

const LIGHT: Load = { tasks: 40, perSecond: 10, durationsMs: [50] };
const BUSY: Load = { tasks: 150, perSecond: 0.7 * CAPACITY_PER_SECOND, durationsMs: MIXED_MS };
const BACKLOG: Load = { tasks: 150, perSecond: Number.POSITIVE_INFINITY, durationsMs: MIXED_MS };

const LOADS: [string, Load][] = [
  ["at light load", LIGHT],
  ["at 70 percent of the slots", BUSY],
  ["under a backlog", BACKLOG],
];

describe.each(["plain", "limited"] as const)("16 workers, %s tasks", (kind) => {
  test.each(LOADS)("a task costs few commits besides its own two %s", async (_, load) => {
    await using cluster = new Cluster();
    const workers = await cluster.startWorkers(WORKERS, CONCURRENCY);
    await cluster.run(kind, load);
    const most = kind === "limited" && load === BACKLOG ? LIMITED_BACKLOG_COMMITS_MAX : COMMITS_MAX;
    expect(costsOf(workers, load.tasks).commits).toBeLessThanOrEqual(most);
  });

  test("a task costs at most 2.5 commits while 6 workers are full", async () => {
    await using cluster = new Cluster();
    const full = await cluster.startWorkers(6, CONCURRENCY);
    await cluster.occupy(full.length * CONCURRENCY);
    const free = await cluster.startWorkers(WORKERS - full.length, CONCURRENCY);
    await cluster.run(kind, LIGHT);
    expect(costsOf([...full, ...free], LIGHT.tasks).commits).toBeLessThanOrEqual(COMMITS_MAX);
  });

  test("a task costs at most 2.5 commits when a commit takes 300 ms", async () => {
    await using cluster = new Cluster();
    const workers = await cluster.startWorkers(WORKERS, CONCURRENCY);
    cluster.slowDown(300);
    await cluster.run(kind, LIGHT);
    expect(costsOf(workers, LIGHT.tasks).commits).toBeLessThanOrEqual(COMMITS_MAX);
  });

  test("workers of another queue receive nothing of these tasks", async () => {
    await using cluster = new Cluster();
    // With one slot, each task also makes its worker full.
    const own = await cluster.startWorkers(4, 1);
    const others = await cluster.startWorkers(WORKERS - own.length, CONCURRENCY, "other");
    await cluster.run(kind, LIGHT);
    expect(costsOf(own, LIGHT.tasks).events).toBeGreaterThanOrEqual(1);
    expect(costsOf(others, LIGHT.tasks)).toMatchObject({ events: 0, entries: 0, commits: 0 });
  });
});

import { expect, test } from "vitest";
import { nextTurn, systemClock } from "../../../src/base/time/clock.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import type { View } from "../../../src/dashboard/views/view.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { holdStore } from "../../support/held-store.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const VISITOR = { rights: new Set(["read", "payloads"] as const), user: undefined };

/** How many entries each view reads of a store that holds so many tasks of each sort. */
async function entriesRead(tasks: number): Promise<Readonly<Record<string, number>>> {
  await using world = createWorld();
  const held = holdStore(TroubledStore);
  const app = await world.app([], { decorate: held.decorate, beat: false });
  for (const [queue, options] of [
    ["default", {}],
    // In both stores, these lie between the same two `MINUTES_AHEAD` of a sample.
    ["later", { in: "3h" }],
  ] as const) {
    const request = Array.from({ length: tasks }, (_, n) => n);
    for (const n of request) {
      await app.tasks.enqueue("x", n, { queue, ...options });
      if (n % 10 === 0) await world.clock.advance(1_000);
    }
  }
  const viewer = new ViewCache(app, world.clock, (task) => task);
  const read: Record<string, number> = {};
  for (const look of [
    ...["overview", "queues", "workers", "schedules", "kinds", "stats"],
    ...["recent", "waiting", "scheduled", "running", "failed", "all"].map(
      (tab) => `tasks?tab=${tab}`,
    ),
    "tasks?tab=waiting&queue=default",
  ]) {
    const [name = "", query] = look.split("?");
    const before = held.store.entriesRead;
    const view = VIEWS[name];
    if (!view) throw new Error(`There is no ${name}.`);
    await world.drive(
      viewer.read({ name, view, query: new URLSearchParams(query), visitor: VISITOR }),
    );
    read[look] = held.store.entriesRead - before;
  }
  return read;
}

test("dashboard: a page reads as much of a small store as of a large one", async () => {
  const [few, many] = [await entriesRead(1_000), await entriesRead(20_000)];
  expect(
    Object.values(few).every((count) => count < 3_000),
    JSON.stringify(few),
  ).toBe(true);
  for (const [look, count] of Object.entries(many)) {
    expect([look, count], JSON.stringify(few)).toEqual([
      look,
      expect.toSatisfy((each) => each <= (few[look] ?? 0) + 100),
    ]);
  }
});

test("dashboard: once nobody waits for an answer, nothing more is read for it", async () => {
  await using world = createWorld();
  const app = await world.app([], { beat: false });
  const viewer = new ViewCache(app, world.clock);
  let reads = 0;
  const endless: View = {
    right: "read",
    read: async ({ store }) => {
      for (;;) {
        await store.range(prefixRange("task/"));
        await nextTurn(systemClock);
        reads += 1;
      }
    },
  };
  const look = { name: "endless", view: endless, query: new URLSearchParams(), visitor: VISITOR };
  const [one, other] = [new AbortController(), new AbortController()];
  const looked = expect(viewer.read(look, one.signal)).rejects.toThrow("aborted");
  const glanced = expect(viewer.follow(look, other.signal)).rejects.toThrow("aborted");
  one.abort();
  const soFar = reads;
  await expect.poll(() => reads).toBeGreaterThan(soFar + 10);
  other.abort();
  await Promise.all([looked, glanced]);
});

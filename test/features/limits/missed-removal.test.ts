// Removing the settings of a limit may lower its number. However a worker learns of the removal,
// it issues no permit until it knows those that were issued before.
import { expect, test } from "vitest";
import { systemRandom } from "../../../src/base/values/random.ts";
import { changeLimit } from "../../../src/broker/limits/limit-settings.ts";
import type { ReadyEntry } from "../../../src/broker/moves/take.ts";
import { put } from "../../../src/store/part.ts";
import type { LimitRecord } from "../../../src/task/records/limit-record.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { PermitView } from "../../../src/worker/take/limits/permit-view.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const LIMIT: LimitRecord = { name: "api", kind: "running", count: 1 };
const ENTRY: ReadyEntry = {
  ...{ key: "ready/q/9/api/00//0", modRevision: 1, record: { id: "t", name: "t" }, bytes: 0 },
  position: { queue: "q", priority: 5, sequence: "" },
};

/** A view of a limit that was raised to 9; each of its two watches can be late. */
async function raised(world: World) {
  const { store, clock } = world;
  await changeLimit(store, "api", () => ({ kind: "running", count: 9 }));
  const runtime = { clock, random: systemRandom };
  const deps = { store, runtime, giveUp: new AbortController().signal };
  const view = new PermitView("w", deps, () => false);
  const [limits, permits] = [new TroubledStore(store), new TroubledStore(store)];
  let following = new AbortController();
  const ending = new AbortController();
  /** Reads all settings anew, as after a compaction. */
  const relist = async () => {
    following.abort();
    following = new AbortController();
    view.followLimits(limits, AbortSignal.any([following.signal, ending.signal]));
    await clock.settle();
  };
  view.followPermits(permits, ending.signal);
  await relist();
  return { view, limits, permits, relist, [Symbol.dispose]: () => ending.abort() };
}

function write({ store }: World, key: string): Promise<unknown> {
  return store.commit([{ guards: [], writes: [put(key, encodeRecord({ id: "o", worker: "o" }))] }]);
}

test("limits: a removal of settings that the watch missed waits for earlier permits", async () => {
  await using world = createWorld();
  using seen = await raised(world);
  seen.limits.late = "limit/";
  seen.permits.late = "permit/";
  await write(world, "permit/api/#5");
  await changeLimit(world.store, "api", () => undefined);
  await seen.relist();
  expect(seen.view.obstacle([LIMIT], ENTRY)).toBeDefined();
});

test("limits: after settings are read anew, no limit waits for a heartbeat", async () => {
  await using world = createWorld();
  using seen = await raised(world);
  seen.limits.late = "limit/";
  await changeLimit(world.store, "api", () => undefined);
  // The watch of permits never gets to this revision.
  await write(world, "elsewhere");
  await seen.relist();
  expect(seen.view.obstacle([LIMIT], ENTRY)).toBeUndefined();
});

test("limits: a removal of settings that a refused take found waits for earlier permits", async () => {
  await using world = createWorld();
  using seen = await raised(world);
  const { view, limits, permits } = seen;
  limits.late = "limit/";
  permits.late = "permit/";
  await write(world, "permit/api/#5");
  const { revision } = await changeLimit(world.store, "api", () => undefined);
  view.applyReads(new Map([["limit/api", undefined]]), revision);
  expect(view.obstacle([LIMIT], ENTRY)).toBeDefined();
  limits.late = undefined;
  permits.late = undefined;
  await world.clock.settle();
  expect(view.available([{ ...LIMIT, count: 3 }])).toBe(2);
  expect(view.obstacle([{ ...LIMIT, count: 3 }], ENTRY)).toBeUndefined();
});

/** Running tasks that no live worker has, and that no entry under `hand/` leads to. */
import { expect, test } from "vitest";
import { RestoredStore } from "../../../src/app/restore/restored.ts";
import { rescueOrphans } from "../../../src/beat/orphaned-tasks.ts";
import { findStrandedTasks } from "../../../src/beat/stranded-tasks.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { del, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { acceptanceKey } from "../../../src/task/keys/call-keys.ts";
import { reclaimedKey, SCAN_KEY } from "../../../src/task/keys/keyspace.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { editionOf } from "../../../src/task/records/current.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { restorable } from "../../support/restorable.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { Traffic, TrafficStore } from "../../system/cost/traffic.ts";

const entriesUnder = (world: World, prefix: string) =>
  world.storage.range(prefixRange(prefix), {}).entries.filter(({ key }) => !key.endsWith("~"));

const write = (world: World, key: string, record: object) =>
  world.store.commit([{ guards: [], writes: [put(key, encodeRecord(record))] }]);

/** Leaves the tasks `a` and `b` running under a worker that is gone, without its list. */
async function orphan(world: World, options: Parameters<typeof defineHeldTask>[1] = {}) {
  const held = defineHeldTask<unknown>("job", options);
  const app = await world.app([held.task], { beat: false });
  for (const id of ["a", "b"]) await world.drive(held.task.delay(undefined, { id }));
  const worker = app.createWorker({ concurrency: 2 });
  await world.drive(worker.start());
  await world.until(() => held.calls.length === 2);
  const backup = [...entriesUnder(world, "task/"), ...entriesUnder(world, "permit/")];
  for (const { end } of held.calls) end.resolve(1);
  await world.drive(worker.stop());
  const later = ["expire/", "permit/"].flatMap((prefix) => entriesUnder(world, prefix));
  await world.store.commit([{ guards: [], writes: later.map(({ key }) => del(key)) }]);
  const writes = backup.map(({ key, value }) => put(key, value));
  await world.store.commit([{ guards: [], writes }]);
  const stateOf = async (id: string) => (await readTask(world.store, id))?.state;
  const repair = async () => {
    const { orphans } = await findStrandedTasks(world.store, world.clock.now());
    await world.drive(rescueOrphans(world.store, world, orphans));
  };
  return { app, stateOf, repair };
}

test("orphans: the Beat's scan returns them without blame, and frees their permits", async () => {
  await using world = createWorld();
  const { app, stateOf } = await orphan(world, { limit: { running: 2 } });
  expect(entriesUnder(world, "permit/")).toHaveLength(2);
  app.createBeat().start();
  await world.clock.advance(100_000);
  for (const id of ["a", "b"]) {
    expect(await stateOf(id)).toMatchObject({ state: "pending", lost: 0 });
  }
  expect([...entriesUnder(world, "permit/"), ...entriesUnder(world, "hand/")]).toEqual([]);
});

test("orphans: doctor and why name them, until they are repaired", async () => {
  await using world = createWorld();
  const { app, stateOf, repair } = await orphan(world);
  const doctor = async () => {
    const findings: Finding[] = [];
    for await (const each of examineWork(app, "memory:", world.clock)) findings.push(each);
    return findings.filter(({ check }) => check === "running");
  };
  expect(await world.drive(doctor())).toMatchObject([
    { level: "error", code: "stranded", message: expect.stringMatching(/^2 tasks .*: a, b$/) },
  ]);
  const { reasons } = await world.drive(app.tasks.why("a"));
  expect(reasons).toMatchObject([{ code: "worker-gone", command: "etask store repair --dry-run" }]);
  await repair();
  expect(await stateOf("a")).toMatchObject({ state: "pending" });
  expect(await world.drive(doctor())).toMatchObject([{ level: "ok" }]);
});

test("orphans: a reclaimed handler keeps its task, which fails once the claim is gone", async () => {
  await using world = createWorld();
  const { stateOf, repair } = await orphan(world, { atMostOnce: true });
  const claim = reclaimedKey(String((await stateOf("a"))?.worker));
  await write(world, claim, { permits: [] });
  await repair();
  expect(await stateOf("a")).toMatchObject({ state: "running" });
  await world.store.commit([{ guards: [], writes: [del(claim)] }]);
  await repair();
  expect(await stateOf("a")).toMatchObject({ state: "failed", error: { code: "OUTCOME_UNKNOWN" } });
});

test("orphans: a task that an agent has is listed for a worker to adopt", async () => {
  await using world = createWorld();
  const { stateOf, repair } = await orphan(world);
  const edition = editionOf((await readTask(world.store, "a"))?.spec, { attempt: 1 });
  const call = { incarnation: "i", address: "127.0.0.1:1", call: "c", edition, outcomes: 1 };
  await write(world, acceptanceKey("n1", "a"), { ...call, fence: 1, begun: 1, at: 0 });
  await repair();
  const states = await Promise.all(["a", "b"].map(stateOf));
  expect(states.map((each) => each?.state)).toEqual(["running", "pending"]);
  const { orphans } = await findStrandedTasks(world.store, world.clock.now());
  expect(orphans).toMatchObject([{ id: "a", isListed: true }]);
});

test("orphans: a live worker keeps a task that it runs, and gets its list back", async () => {
  await using world = createWorld();
  const held = defineHeldTask("job");
  const app = await world.app([held.task]);
  const handle = await world.drive(held.task.delay());
  await world.drive(app.createWorker().start());
  await world.until(() => held.calls.length === 1);
  const writes = entriesUnder(world, "hand/").map(({ key }) => del(key));
  await world.store.commit([{ guards: [], writes }]);
  await world.until(() => entriesUnder(world, "hand/").length > 0);
  await world.clock.advance(20_000);
  held.calls[0]?.end.resolve("done");
  expect(await world.drive(handle.result())).toBe("done");
  expect([held.calls.length, entriesUnder(world, "hand/")]).toEqual([1, []]);
});

/** Stores 600 ended tasks with large inputs, which a search meets before the orphans. */
async function bury(world: World) {
  const input = "x".repeat(10_000);
  for (let n = 0; n < 600; n += 1) {
    await write(world, `task/A${n}#spec`, { input });
    await write(world, `task/A${n}#state`, { state: "succeeded", attempt: 1, at: 0 });
  }
}

test("orphans: the scan keeps to its budget, and gets to them in the end", async () => {
  await using world = createWorld();
  const { stateOf } = await orphan(world);
  await bury(world);
  const traffic = new Traffic();
  const decorate = (store: Store) => new TrafficStore(store, traffic);
  (await world.app([], { decorate })).createBeat().start();
  await world.clock.advance(600_000);
  expect(traffic.read().bytes).toBeLessThan(60_000);
  expect(await stateOf("a")).toMatchObject({ state: "running" });
  await world.clock.advance(3_300_000);
  expect(await stateOf("a")).toMatchObject({ state: "pending" });
});

test("orphans: the scan and the rescue get to them although no leader lasts", async () => {
  await using world = createWorld();
  const { app, stateOf } = await orphan(world, { atMostOnce: true });
  for (let n = 0; n < 30; n += 1) await write(world, `task/A${n}#spec`, {});
  for (let leaders = 0; leaders < 50; leaders += 1) {
    const beat = app.createBeat();
    beat.start();
    await world.clock.advance(5_000);
    await world.drive(beat.stop());
  }
  expect(await stateOf("a")).toMatchObject({ state: "failed", error: { code: "OUTCOME_UNKNOWN" } });
});

test.each([
  ["lost", "leads"],
  ["unknown", "leads"],
  ["unknown", "starts later"],
] as const)("orphans: if history is %s, another Beat that %s hurries", async (verdict, when) => {
  await using world = createWorld();
  const { app, stateOf } = await orphan(world);
  await bury(world);
  const beat = app.createBeat();
  if (when === "leads") beat.start();
  const { decorate, mark, back } = restorable(world);
  const producer = await world.app([], { decorate });
  mark();
  await back({ verdict });
  await world.drive(producer.close());
  beat.start();
  await world.clock.advance(40_000);
  expect(await stateOf("b")).toMatchObject({ state: "pending" });
  expect(await world.store.get(SCAN_KEY)).toBeUndefined();
});

test("orphans: store restored lists them, except in a dry run", async () => {
  await using world = createWorld();
  await orphan(world);
  await bury(world);
  expect(await new RestoredStore(world.store, world, true).relistOrphans()).toBe(0);
  expect(await new RestoredStore(world.store, world).relistOrphans()).toBe(2);
});

test("the scan wakes a workflow that has missed the end of its child", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", queue: "unserved", run: () => 1 });
  const parent = defineTask({ name: "parent", run: (_: null, ctx) => ctx.run(child, undefined) });
  const app = await world.app([parent, child]);
  await world.drive(app.createWorker({ queues: ["default"], awake: 0 }).start());
  const handle = await world.drive(parent.delay(null, { id: "p" }));
  await world.clock.advance(120_000);
  await write(world, "task/p/child#state", { state: "succeeded", attempt: 1, at: 0, result: 7 });
  expect(await world.drive(handle.result())).toBe(7);
});

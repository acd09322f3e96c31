/** Only a worker that the agent's own store confirms may take over or cancel a recorded call. */
import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const define = () =>
  rpcTask<string>({ name: "format", agent: "a", method: "work", atMostOnce: true });

/** A copy without the workers, and with higher revisions than the original has. */
async function copyOf({ storage, clock, drive }: World) {
  const store = createMemoryStorage({ clock }).open();
  const { entries } = storage.range(prefixRange(""), {});
  const kept = entries.filter(({ key, lease }) => !lease || key.startsWith("agent/"));
  for (let round = 0; round < 5; round += 1) {
    for (const { key, value } of kept) {
      await drive(store.commit([{ guards: [], writes: [put(key, value)] }]));
    }
  }
  return store;
}

test("copy of the store: its worker can neither take over a call nor cancel it", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const format = define();
  await fleet.startWorker([format]);
  await fleet.startAgent("a", world.storage.open());
  const task = await world.drive(format.delay("sda"));
  const work = await fleet.begun(1);
  const copy = await copyOf(world);
  const { app: staging } = await fleet.startWorker([define()], () => copy);
  const copied = await world.drive(staging.tasks.handle(task.id).settle());
  expect(copied).toMatchObject({ state: "failed", error: { code: "ATTEMPT_STALE" } });
  expect(JSON.stringify(copied)).toContain("etask store restored --copy");

  const cancel = { task: task.id, fence: work.call.fence, reason: "cancelled", worker: "other" };
  expect(fleet.servers.get("a:4600")?.cancel(cancel)).toEqual({ found: false });
  work.end.resolve("done");
  expect(await world.drive(task.result())).toBe("done");
  expect([fleet.works.length, work.call.signal.aborted]).toEqual([1, false]);
});

async function openCutOff(world: World, fleet: ReturnType<typeof createFleet>) {
  const format = define();
  const { worker } = await fleet.startWorker([format]);
  const store = new TroubledStore(world.storage.open());
  await fleet.startAgent("a", store, { callerGrace: "5s" });
  const task = await world.drive(format.delay("sda"));
  const work = await fleet.begun(1);
  store.away = true;
  return { worker, store, task, work };
}

test("confirmation: while the agent lacks its store, the next worker tries again", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const { worker, store, task, work } = await openCutOff(world, fleet);
  const { fence } = work.call;
  await fleet.startWorker([define()]);
  await world.drive(worker.stop());
  await world.clock.advance(30_000);
  expect([work.call.fence, work.call.signal.aborted]).toEqual([fence, false]);
  store.away = false;
  await world.until(() => work.call.fence > fence);
  work.end.resolve("done");
  expect(await world.drive(task.result())).toBe("done");
  expect(fleet.works).toHaveLength(1);
});

test("confirmation: the current caller cancels its call without one", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const { store, task, work } = await openCutOff(world, fleet);
  await world.drive(task.cancel());
  await world.clock.advance(100);
  expect(work.call.signal.reason).toMatchObject({ reason: "cancelled" });
  store.away = false;
});

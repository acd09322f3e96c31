import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { holdStore } from "../../support/held-store.ts";
import { dropSessions } from "../../support/sessions.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const FORMAT = { name: "format", method: "work", agent: "n1", atMostOnce: true } as const;

test.each([
  ["method", { method: "other" }],
  ["node", { agent: "n2" }],
])("at most once: a deploy that changes a call's %s does not begin again", async (_, change) => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  for (const name of ["n1", "n2"]) await fleet.startAgent(name, world.storage.open());
  const old = await fleet.startWorker([rpcTask(FORMAT)]);
  const handle = await world.drive(old.app.tasks.enqueue("format", "sda"));
  const first = await fleet.begun(1);
  await world.drive(old.worker.stop());

  await fleet.startWorker([rpcTask({ ...FORMAT, ...change })]);
  await world.until(async () => fleet.works.length > 1 || "error" in (await handle.state()));
  expect(fleet.works).toHaveLength(1);
  expect(await handle.state()).toMatchObject({ error: { code: "OUTCOME_UNKNOWN" } });
  first.end.resolve("done");
  await world.until(async () => "lateResult" in (await handle.state()));
  expect((await handle.state()).lateResult).toMatchObject({ agent: "n1", result: "done" });
});

test("at most once: a rescued task that a node has begun gets no other input", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const node = new TroubledStore(world.storage.open());
  const agent = await fleet.startAgent("n1", node);
  const held = holdStore(TroubledStore);
  const lost = await fleet.startWorker([rpcTask(FORMAT)], held.decorate);
  const { id } = await world.drive(lost.app.tasks.enqueue("format", "sda"));
  await fleet.begun(1);
  held.store.away = true;
  node.away = true;
  await dropSessions(world);
  await world.drive(agent.stop());
  const { app } = await fleet.startWorker([rpcTask({ ...FORMAT, name: "other" })]);
  await world.until(async () => (await app.tasks.get(id))?.state === "pending");

  const edit = world.drive(app.tasks.edit(id, { input: "sdb" }));
  await expect(edit).rejects.toThrow("has atMostOnce and has already begun on n1");
  await world.drive(app.tasks.edit(id, { priority: 7 }));
  held.store.away = false;
  await world.until(async () => (await app.tasks.get(id))?.state === "failed");
  expect(fleet.works).toHaveLength(1);
});

test("agent: a call goes on if the answer to the first registration is lost", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const { app } = await fleet.startWorker([rpcTask(FORMAT)]);
  const handle = await world.drive(app.tasks.enqueue("format", "sda"));
  class LosingStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const results = await super.commit(parts);
      const registers = parts.some(({ writes }) => writes.some(({ key }) => key === "agent/n1"));
      if (!registers || fleet.works.length > 0) return results;
      while (fleet.works.length === 0) await world.clock.sleep(10);
      throw new StoreUnavailableError("The answer was lost.", "unknown");
    }
  }

  await fleet.startAgent("n1", new LosingStore(world.storage.open()));
  (await fleet.begun(1)).end.resolve("done");
  expect(await world.drive(handle.result())).toBe("done");
  expect(fleet.works).toHaveLength(1);
});

/** `why` of an idle task follows the measurements of its node. */
import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";

const ANY_LOAD = { cpu: 1, memoryFree: 0, diskWait: 1, eventLoopDelay: "1m" } as const;

test("idle: the reason follows what keeps the node busy, and only a change is written", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const format = rpcTask({ name: "format", agent: "n", method: "work" });
  const scrub = rpcTask({ name: "scrub", agent: "n", method: "work", when: "idle" });
  const { app } = await fleet.startWorker([format, scrub]);
  await world.drive(app.createWorker({ idle: ANY_LOAD, drain: 0 }).start());
  let probe = (): boolean => false;
  await fleet.startAgent("n", world.storage.open(), {
    idle: { ...ANY_LOAD, probe: () => probe() },
  });
  const obstacles = async () => {
    await world.drive(world.clock.sleep(15_000));
    return (await app.tasks.why("s")).reasons[0].text.split("idle tasks: ")[1];
  };
  await app.tasks.enqueue("format", undefined);
  const { end } = await fleet.begun(1);
  await app.tasks.enqueue("scrub", undefined, { id: "s" });
  expect(await obstacles()).toBe("the probe returned false, another call is running");
  end.resolve(undefined);
  expect(await obstacles()).toBe("the probe returned false");
  probe = () => {
    throw new Error("No sensor.");
  };
  const { snoozed } = (await app.tasks.get("s")) ?? {};
  expect(await obstacles()).toBe("the probe failed: No sensor.");
  const written = world.storage.get(agentKey("n"))?.modRevision;
  await obstacles();
  expect(world.storage.get(agentKey("n"))?.modRevision).toBe(written);
  expect(await app.tasks.get("s")).toMatchObject({ snoozed });
});

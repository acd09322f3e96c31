import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { expect, onTestFinished, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const EVENT = "etask:agent:interrupting";

test.each([0, 1])("endsAgent: beside %i other calls, it warns as often", async (others) => {
  const events: unknown[] = [];
  const listen = (event: unknown) => void events.push(event);
  subscribe(EVENT, listen);
  onTestFinished(() => void unsubscribe(EVENT, listen));
  await using world = createWorld();
  await using fleet = createFleet(world);
  const task = rpcTask({ name: "work", agent: "a", method: "work" });
  const { app } = await fleet.startWorker([task]);
  await fleet.startAgent("a", world.storage.open());
  for (let count = 1; count <= others + 1; count += 1) {
    await world.drive(task.delay(undefined, { id: `t${count}` }));
    await fleet.begun(count);
  }
  const { call } = await fleet.begun(others + 1);
  await world.drive(call.endsAgent());
  await world.drive(call.endsAgent());
  await world.drive(world.clock.sleep(3_000));

  const remedies = expect.stringMatching(/other calls: work\..*same limit.*callsMax: 1/);
  const { lines } = await world.drive(app.tasks.log(call.task));
  expect(lines.map(({ text }) => text)).toEqual(Array(others).fill(remedies));
  const event = { agent: "a", id: call.task, running: 1, message: remedies };
  expect(events).toEqual(Array(others).fill(event));
});

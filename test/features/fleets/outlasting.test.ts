/** Methods that outlast the stop of their agent, or the loss of their call. */
import { expect, test } from "vitest";
import { readCallsOfNodes } from "../../../src/broker/nodes/calls.ts";
import { type AgentCall, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { callEndPart, listAcceptances } from "../../../src/task/nodes/acceptances.ts";
import { listLiveAgents } from "../../../src/task/read/live-agents.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

/** Node `a` runs the task with a method that ignores its signal, and node `b` is idle. */
async function open() {
  const world = createWorld();
  const fleet = createFleet(world);
  const repair = rpcTask({
    name: "repair",
    method: "work",
    agent: { labels: {} },
    limit: { running: 1 },
    retry: { attempts: 2, delay: 0 },
  });
  const { app } = await fleet.startWorker([repair]);
  const end = Promise.withResolvers<string>();
  const calls: AgentCall[] = [];
  const work = (_: unknown, call: AgentCall) => {
    calls.push(call);
    return end.promise;
  };
  const agent = await fleet.startAgent("a", world.store, { methods: { work } });
  const task = await world.drive(app.tasks.enqueue("repair", null, { id: "x" }));
  await world.until(() => calls.length > 0);
  await fleet.startAgent("b", world.store);
  return {
    ...fleet,
    world,
    app,
    agent,
    task,
    end,
    signal: (calls[0] as AgentCall).signal,
    node: () => world.drive(app.agents.get("a")),
    [Symbol.asyncDispose]: async () => {
      await fleet[Symbol.asyncDispose]();
      await world[Symbol.asyncDispose]();
    },
  };
}

test("a method keeps its call and its permit after its agent has stopped", async () => {
  await using fleet = await open();
  const { world, app, task } = fleet;
  const askedAt = world.clock.now();
  await world.drive(fleet.agent.stop());
  expect(world.clock.now() - askedAt).toBeLessThan(6_000);
  await world.drive(app.tasks.enqueue("repair", null, { id: "y" }));
  await expect(world.drive(app.agents.drain("a", { wait: "1s" }))).rejects.toThrow("(x)");
  expect(fleet.works).toEqual([]);
  expect(await fleet.node()).toMatchObject({ calls: [{ id: "x" }], permits: [{ task: "x" }] });
  fleet.end.resolve("repaired");
  expect(await world.drive(task.result())).toBe("repaired");
  expect((await fleet.begun(1)).call.task).toBe("y");
  await world.until(() => !fleet.servers.has("a:4600"));
  expect((await fleet.node()).state).toBe("off");
});

test("a method that throws after its agent has stopped uses no attempt", async () => {
  await using fleet = await open();
  await fleet.world.drive(fleet.agent.stop());
  fleet.end.reject(new Error("Interrupted."));
  const { call, end } = await fleet.begun(1);
  expect(call.begun).toBe(2);
  end.resolve("repaired");
  expect(await fleet.world.drive(fleet.task.result())).toBe("repaired");
});

test("an agent that returns aborts a call that has moved, and shows it until it ends", async () => {
  await using fleet = await open();
  const { world, app, signal } = fleet;
  const { store } = world;
  // What a worker records of a node that is cut off. The drain sends the retry to the other one.
  await world.drive(app.agents.drain("a"));
  const lost = { is: "lost", code: "AGENT_GONE" } as const;
  const records = await world.drive(listAcceptances(store));
  await world.drive(store.commit(records.map((each) => callEndPart(each, lost))));
  const handlers = fleet.servers.get("a:4600");
  fleet.servers.delete("a:4600");
  world.storage.revoke((await world.drive(store.get(agentKey("a"))))?.lease ?? "");
  await fleet.begun(1);
  if (handlers) fleet.servers.set("a:4600", handlers);
  await world.until(() => signal.aborted);
  expect(signal.reason.reason).toBe("superseded");
  await world.clock.advance(1_000);
  expect(await fleet.node()).toMatchObject({
    calls: [{ id: "x", status: "abandoned" }],
    permits: [],
  });
  const live = await world.drive(listLiveAgents(store));
  const { calls } = await world.drive(readCallsOfNodes(store, live));
  expect(calls.get("a")).toMatchObject([{ id: "x" }]);
  fleet.end.reject(signal.reason);
  await world.clock.advance(2_000);
  expect((await fleet.node()).calls).toEqual([]);
  expect(fleet.works.map(({ call }) => call.signal.aborted)).toEqual([false]);
});

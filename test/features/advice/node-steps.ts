/** Advice about nodes. */
import { expect } from "vitest";
import { snooze } from "../../../src/index.ts";
import { type AgentOptions, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";
import { advised, expectGone, findingsOf, type OperatingCases } from "./operating-step-kit.ts";
import type { Stage } from "./stage.ts";

/** A worker whose task calls the node that its input names. `awaited` has to be in service. */
async function openFleet(stage: Stage, awaited?: string) {
  const { world } = stage;
  const fleet = createFleet(world);
  const beforeCall = async (): Promise<ReturnType<typeof snooze> | undefined> => {
    const node = await app.agents.get(awaited ?? "");
    return node.state === "off" || node.drain ? snooze("10s") : undefined;
  };
  const route = { name: "work", method: "work", agent: (node: string) => node };
  const task = rpcTask<string>({ ...route, ...(awaited && { beforeCall }) });
  const { app } = await fleet.startWorker([task]);
  const agent = (name: string, more: Partial<AgentOptions> = {}) => {
    const methods = { work: () => stage.effect(name) };
    return fleet.startAgent(name, world.storage.open(), { methods, ...more });
  };
  return { ...fleet, app, agent, call: (node: string) => world.drive(task.delay(node)) };
}

async function expectCalls(stage: Stage, ...nodes: readonly string[]) {
  await stage.skip("1m");
  expect(stage.effects.toSorted()).toEqual(nodes);
}

export const NODE_STEPS: OperatingCases<
  | "drainNode"
  | "checkAgent"
  | "resumeNode"
  | "resumeAwaitedNode"
  | "restoreNode"
  | "restoreAwaitedNode"
  | "checkRack"
  | "checkAgentAddress"
> = {
  drainNode: {
    async "every call fails on one node"(stage, step) {
      await using fleet = await openFleet(stage);
      const work = () => stage.effect("bad", () => new Error("no disk"));
      await fleet.agent("bad", { methods: { work } });
      await fleet.agent("good");
      for (let n = 0; n < 16; n += 1)
        await stage.world.drive((await fleet.call(n % 2 ? "good" : "bad")).settle());
      await stage.skip("11s");
      await advised(stage, "failures-on-node", step());
      await stage.world.drive(fleet.app.agents.drain("bad"));
      stage.effects.length = 0;
      for (const node of ["bad", "good"]) await fleet.call(node);
      await expectCalls(stage, "good");
    },
  },

  checkAgent: {
    async "an agent keeps restarting"(stage, step) {
      await using fleet = await openFleet(stage);
      for (let start = 0; start < 6; start += 1) {
        await fleet.agent("n1");
        await stage.skip("10s");
        await fleet.stopAgents();
      }
      await fleet.agent("n1");
      const { host = "" } = await fleet.app.agents.get("n1");
      await advised(stage, "agent-restarting", step(host));
      await stage.world.drive(fleet.app.agents.drain("n1"));
      const handle = await fleet.call("n1");
      await expectCalls(stage);
      expect(await handle.state()).toMatchObject({ state: "scheduled" });
    },
  },

  resumeNode: {
    async "a task waits for a drained node"(stage, step) {
      await using fleet = await openFleet(stage);
      await fleet.agent("n1");
      await stage.world.drive(fleet.app.agents.drain("n1"));
      await fleet.call("n1");
      await expectCalls(stage);
      await advised(stage, "nodes-drained", step());
      await stage.world.drive(fleet.app.agents.resume("n1"));
      await expectCalls(stage, "n1");
    },
  },

  resumeAwaitedNode: {
    async "a rollout waits for a drained node"(stage, step) {
      await using fleet = await openFleet(stage, "n2");
      for (const name of ["n1", "n2"]) await fleet.agent(name);
      await stage.world.drive(fleet.app.agents.drain("n2"));
      await fleet.call("n1");
      await expectCalls(stage);
      await advised(stage, "calls-held-back", step());
      await stage.world.drive(fleet.app.agents.resume("n2"));
      await expectCalls(stage, "n1");
    },
  },

  restoreNode: {
    async "one node returns, and another is gone for good"(stage, step) {
      await using fleet = await openFleet(stage);
      for (const name of ["back", "gone"]) await fleet.agent(name);
      await fleet.stopAgents();
      const [, lost] = [await fleet.call("back"), await fleet.call("gone")];
      await expectCalls(stage);
      await advised(stage, "nodes-down", step());
      await fleet.agent("back");
      await stage.world.drive(fleet.app.agents.forget("gone"));
      await expectCalls(stage, "back");
      expect(await lost.state()).toMatchObject({ state: "cancelled" });
      await expectGone(stage, "nodes-down");
    },
  },

  restoreAwaitedNode: {
    async "a rollout waits for a dead node"(stage, step) {
      await using fleet = await openFleet(stage, "n2");
      await fleet.agent("n1");
      await stage.world.drive((await fleet.agent("n2")).stop());
      await fleet.call("n1");
      await expectCalls(stage);
      await advised(stage, "calls-held-back", step());
      await fleet.agent("n2");
      await expectCalls(stage, "n1");
    },
  },

  checkRack: {
    async "a rack loses its power"(stage, step) {
      await using fleet = await openFleet(stage);
      const powerOn = async () => {
        for (const name of ["b1", "b2"]) await fleet.agent(name, { labels: { rack: "b" } });
      };
      await powerOn();
      await fleet.stopAgents();
      await fleet.call("b1");
      await expectCalls(stage);
      await advised(stage, "nodes-down", step());
      await powerOn();
      await expectCalls(stage, "b1");
      await expectGone(stage, "nodes-down");
    },
  },

  checkAgentAddress: {
    async "a firewall refuses the calls"(stage, step) {
      await using fleet = await openFleet(stage);
      await fleet.agent("n1");
      const open = new Map(fleet.servers);
      fleet.servers.clear();
      await fleet.call("n1");
      await expectCalls(stage);
      await advised(stage, "agents-unreachable", step());
      for (const [address, server] of open) fleet.servers.set(address, server);
      await expectCalls(stage, "n1");
      expect(await findingsOf(stage, "agents-unreachable")).toEqual([]);
    },
  },
};

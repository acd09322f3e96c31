import { describe, expect, test, vi } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { HANG_MS } from "../../support/hang.ts";
import { revokeLeaseOf } from "../../support/leases.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { AgentChild } from "./support/agent-child.ts";
import { openBundle } from "./support/bundle.ts";

const WAIT = { timeout: HANG_MS } as const;

const reboot = rpcTask<{ how: string; within?: string }, string>({
  name: "reboot",
  agent: "node-1",
  method: "reboot",
  retry: { attempts: 5, delay: "100ms" },
});

describe.each(scenarioStores.filter(({ name }) => name !== "etcd 3.4"))("$name:", ({ open }) => {
  const setup = async () => openBundle(await open(), [reboot]);

  test.each([
    ["killed", undefined],
    ["stopped", "upgraded"],
  ])("a method that ends its agent, %s, has succeeded when that is back", async (how, result) => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    const handle = await reboot.delay({ how });
    await agent.ended();
    const { reasons } = await bundle.app.tasks.why(handle.id);
    const atNode = reasons.find(({ code }) => code === "at-node");
    expect(atNode?.text).toContain("which must be back within");
    expect(await handle.state()).toMatchObject({ state: "running", attempt: 1 });
    await revokeLeaseOf(bundle.app.store, agentKey("node-1"));
    await using again = await AgentChild.start(bundle.url, "node-1");
    expect(await handle.result(WAIT)).toBe(result);
    expect(again.events.filter(({ event }) => event === "called")).toEqual([]);
    // Nothing is left of it, and the next reboot is one.
    const left = async () => (await bundle.app.store.range(prefixRange("restart/"))).entries;
    await vi.waitUntil(async () => (await left()).length === 0, { timeout: HANG_MS });
    await reboot.delay({ how });
    await again.seen("called");
  });

  test("a task whose agent is not back in time fails, and is not tried again", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    const handle = await reboot.delay({ how: "killed", within: "1s" });
    await agent.ended();
    await revokeLeaseOf(bundle.app.store, agentKey("node-1"));
    const { state, error } = (await handle.settle(WAIT)) as { state: string; error: object };
    expect([state, error]).toEqual(["failed", expect.objectContaining({ code: "AGENT_NOT_BACK" })]);
  });

  test("an agent that does not end fails the task that said so", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    const lives = await reboot.delay({ how: "not at all", within: "1s" });
    expect(await lives.settle(WAIT)).toMatchObject({ error: { code: "AGENT_NOT_BACK" } });
    const broken = await reboot.delay({ how: "broken" });
    expect(await broken.settle(WAIT)).toMatchObject({
      state: "failed",
      error: { message: "Shutdown is inhibited." },
    });
    expect(await broken.state()).toMatchObject({ attempt: 5 });
    expect(agent.events.filter(({ event }) => event === "called")).toHaveLength(6);
    expect((await bundle.app.store.range(prefixRange("restart/"))).entries).toEqual([]);
  });
});

import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { AgentChild } from "./support/agent-child.ts";
import { openBundle } from "./support/bundle.ts";

const hold = rpcTask<{ deaf: boolean }>({ name: "hold", agent: "node-1", method: "hold" });

test.each(scenarioStores.slice(0, 1))(
  "$name: a method that never ends lets its stopped agent exit, and its call is lost",
  async ({ open }) => {
    await using bundle = await openBundle(await open(), [hold]);
    // The lease outlasts the wait for the task, so the agent itself must remove its key.
    const options = { drain: 0, leaseTtl: "1m" };
    await using agent = await AgentChild.start(bundle.url, "node-1", options);
    const handle = await hold.delay({ deaf: true });
    await agent.seen("called");
    agent.signal("SIGTERM");
    expect(await agent.ended()).toBe(0);
    expect(await handle.settle({ timeout: HANG_MS })).toMatchObject({
      state: "failed",
      error: { code: "AGENT_GONE" },
    });
  },
);

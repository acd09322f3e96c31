import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { HANG_MS } from "../../support/hang.ts";
import { revokeLeaseOf } from "../../support/leases.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { AgentChild } from "../agents/support/agent-child.ts";
import { openBundle } from "../agents/support/bundle.ts";

const WAIT = { timeout: HANG_MS } as const;
const stores = scenarioStores.filter(({ name }) => name !== "etcd 3.4");

test.concurrent.for(stores)(
  "$name: a method that blocks its process for 45 s runs once",
  async ({ open }, { expect }) => {
    const block = rpcTask({ name: "block", agent: "n", method: "block", retry: { attempts: 3 } });
    await using bundle = await openBundle(await open(), [block]);
    // Real time: the method must block for many times the lease.
    await using agent = await AgentChild.start(bundle.url, "n", { leaseTtl: "5s" });
    const handle = await block.delay();
    await handle.result(WAIT);
    expect(await handle.state()).toMatchObject({ attempt: 1 });
    expect(agent.events.filter(({ event }) => event === "called")).toHaveLength(1);
  },
);

test.each(stores)(
  "$name: the Beat frees the permit of a call whose worker and agent are gone",
  async ({ open }) => {
    await using store = await open();
    const hold = rpcTask({ name: "hold", agent: "n", method: "hold", limit: { running: 1 } });
    await using app = await createApp({ store: store.url, tasks: [hold], logger: false });
    const worker = app.createWorker({ drain: 0 });
    await worker.start();
    await using agent = await AgentChild.start(store.url, "n");
    const handle = await hold.delay();
    await agent.seen("called");
    await worker.stop();
    agent.signal("SIGKILL");
    await agent.ended();
    await revokeLeaseOf(app.store, agentKey("n"));
    await using again = await AgentChild.start(store.url, "n");
    await app.createWorker({ queues: ["other"] }).start();
    const used = async () => (await app.limits.list()).items.map(({ used }) => used);
    await expect.poll(used).toEqual([0]);
    await app.createWorker().start();
    expect(await handle.settle(WAIT)).toMatchObject({ error: { code: "AGENT_RESTARTED" } });
    expect(again.events.filter(({ event }) => event === "called")).toEqual([]);
  },
);

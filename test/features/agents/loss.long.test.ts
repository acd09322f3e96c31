import { describe, expect, test, vi } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { listAgents } from "../../../src/kinds/rpc/list-agents.ts";
import { put } from "../../../src/store/part.ts";
import { keyRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { decodeAgent } from "../../../src/task/records/process-records.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";
import { revokeLeaseOf } from "../../support/leases.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitedMs } from "../../support/waited.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { AgentChild } from "./support/agent-child.ts";
import { openBundle } from "./support/bundle.ts";

const TTL_MS = 2_000;
// Real time: for the tests of what happens when a server ends the lease of an agent.
const EXPIRING = { leaseTtl: TTL_MS };
/** An agent learns at its next renewal that its lease was revoked. */
const RENEWING = { leaseTtl: "15s" };
const KILLS = extent(1, 3);
const WAIT = { timeout: HANG_MS } as const;

const define = (method: string) => rpcTask<void>({ name: method, agent: "node-1", method });
const hold = define("hold");
const wait = define("wait");
const holdTwice = rpcTask<void>({
  ...{ name: "hold-twice", agent: "node-1", method: "hold" },
  retry: { attempts: 2, delay: 1 },
});

const failedWith = (code: string) => ({
  state: "failed",
  error: expect.objectContaining({ code }),
});

/** Waits until the agent says that it is about to leave. */
async function untilLeaving(store: Store): Promise<void> {
  const key = agentKey("node-1");
  const entry = await store.get(key);
  if (!entry) throw new Error("The agent is not there.");
  if (decodeAgent(entry.value).leaving) return;
  for await (const { events } of store.watch(keyRange(key), { after: entry.modRevision })) {
    const last = events.at(-1);
    if (last?.type === "put" && decodeAgent(last.entry.value).leaving) return;
  }
}

const stores = scenarioStores.filter(({ name }) => name !== "etcd 3.4");

describe.each(extent(stores.slice(-1), stores))("$name:", ({ open }) => {
  const setup = async () => openBundle(await open(), [hold, wait, holdTwice]);

  test("a call at an agent that is killed fails with AGENT_GONE as soon as its lease is over", async () => {
    await using bundle = await setup();
    for (let kill = 0; kill < KILLS; kill += 1) {
      await using agent = await AgentChild.start(bundle.url, "node-1", EXPIRING);
      const handle = await hold.delay();
      await agent.seen("called");
      agent.signal("SIGKILL");
      const end = handle.settle(WAIT);
      // Real time: the call must not wait for the 20 s that a silent host gets.
      expect(await waitedMs(end, () => bundle.app.store.get("ping"))).toBeLessThan(TTL_MS + 2_000);
      expect(await end).toEqual(failedWith("AGENT_GONE"));
    }
  });

  test("an agent that is started again at its address is told apart from one that is gone", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    const { address } = agent;
    const handle = await hold.delay();
    await agent.seen("called");
    agent.signal("SIGKILL");
    await agent.ended();
    await using again = await AgentChild.start(
      bundle.url,
      "node-1",
      { address },
      { registered: false },
    );
    expect(await handle.settle(WAIT)).toEqual(failedWith("AGENT_RESTARTED"));
    await revokeLeaseOf(bundle.app.store, agentKey("node-1"));
    await again.seen("registered");
    expect(again.address).toBe(address);
  });

  test("an agent that stops lets its calls end, and is given no more", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    const handle = await wait.delay();
    await agent.seen("called");
    agent.signal("SIGTERM");
    await untilLeaving(bundle.app.store);
    const late = await wait.delay();
    for await (const { waitsFor } of late.watch()) if (waitsFor !== undefined) break;
    agent.release();
    expect(await handle.result(WAIT)).toHaveProperty("pid");
    expect(await agent.seen("stopped")).toMatchObject({ aborted: 0 });
    expect(await agent.ended()).toBe(0);
    await late.cancel();
  });

  test("what an agent has to leave undone when it stops is done by its next life, uncounted", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1", { drain: 100 });
    const handle = await hold.delay();
    await agent.seen("called");
    agent.signal("SIGTERM");
    expect(await agent.seen("aborted")).toMatchObject({ reason: "stopping" });
    expect(await agent.ended()).toBe(0);
    await using again = await AgentChild.start(bundle.url, "node-1", { drain: 100 });
    expect(await again.seen("called")).toMatchObject({ task: handle.id, attempt: 1 });
  });

  test("a task whose agent stops four times in a row fails", async () => {
    await using bundle = await setup();
    const handle = await hold.delay();
    for (let life = 0; life < 4; life += 1) {
      await using agent = await AgentChild.start(bundle.url, "node-1", { drain: 0 });
      await agent.seen("called");
      agent.signal("SIGTERM");
      await agent.ended();
    }
    expect(await handle.settle(WAIT)).toEqual(failedWith("AGENT_GONE"));
  });

  /** A call whose connection can be broken. */
  const throughProxy = async (store: Store, { address }: AgentChild) => {
    const [host = "", port = ""] = address.split(":");
    const proxy = await TcpProxy.start({ host, port: Number(port) });
    const entry = await store.get(agentKey("node-1"));
    if (!entry?.lease) throw new Error("The agent is not there.");
    const record = { ...decodeAgent(entry.value), address: `127.0.0.1:${proxy.endpoint.port}` };
    const writes = [put(entry.key, encodeRecord(record), entry.lease)];
    await store.commit([{ guards: [], writes }]);
    return proxy;
  };

  test("a connection that breaks while the agent lives costs nothing", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    await using proxy = await throughProxy(bundle.app.store, agent);
    const handle = await wait.delay();
    await agent.seen("called");
    for (let cut = 0; cut < 3; cut += 1) {
      const { connections } = proxy;
      proxy.reset();
      await vi.waitUntil(() => proxy.connections > connections, { timeout: HANG_MS });
    }
    agent.release();
    expect(await handle.result(WAIT)).toHaveProperty("pid");
    expect(agent.events.filter(({ event }) => event === "called")).toHaveLength(1);
  });

  test("an agent without callerGrace stops a handler whose connection breaks", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1", { callerGrace: 0 });
    await using proxy = await throughProxy(bundle.app.store, agent);
    const handle = await hold.delay();
    await agent.seen("called");
    proxy.reset();
    expect(await handle.settle(WAIT)).toEqual(failedWith("RPC_UNAVAILABLE"));
    expect(await agent.seen("aborted")).toMatchObject({ reason: "disconnected" });
  });

  test("an agent that loses its lease goes on, and registers again", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1", RENEWING);
    const handle = await wait.delay();
    await agent.seen("called");
    const { store } = bundle.app;
    const entry = await store.get(agentKey("node-1"));
    await store.revoke(entry?.lease ?? "");
    const second = await agent.seen("registered", 2);
    expect(second.incarnation).toBe(agent.events[0]?.incarnation);
    expect(await listAgents(store)).toMatchObject([{ incarnation: second.incarnation }]);
    agent.release();
    expect(await handle.result(WAIT)).toHaveProperty("pid");
    expect(agent.events.filter(({ event }) => event === "called")).toHaveLength(1);
  });

  test("an agent that is frozen past its lease is gone, and registers again when it thaws", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1", EXPIRING);
    const handle = await hold.delay();
    await agent.seen("called");
    agent.freeze();
    expect(await handle.settle(WAIT)).toEqual(failedWith("AGENT_GONE"));
    agent.signal("SIGCONT");
    expect(await agent.seen("aborted")).toHaveProperty("reason");
    await agent.seen("registered", 2);
    const again = await wait.delay();
    await agent.seen("called", 2);
    agent.release();
    expect(await again.result(WAIT)).toHaveProperty("pid");
  });

  test("a method does not begin after its cancel, although the agent was frozen meanwhile", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    for (let times = 0; times < KILLS; times += 1) {
      agent.freeze();
      const handle = await wait.delay();
      for await (const { state } of handle.watch()) if (state === "running") break;
      // The call is on its way, and nobody reads it.
      await new Promise((resolve) => setTimeout(resolve, 2_000));
      await handle.cancel();
      agent.signal("SIGCONT");
      expect(await handle.settle(WAIT)).toMatchObject({ state: "cancelled" });
      const next = await wait.delay();
      expect(await agent.seen("called", times + 1)).toMatchObject({ task: next.id });
      agent.release();
      await next.result(WAIT);
    }
  });

  test("an agent whose name another one has taken says so, and its tasks go on there", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1", RENEWING);
    const handle = await holdTwice.delay();
    await agent.seen("called");
    agent.freeze();
    await revokeLeaseOf(bundle.app.store, agentKey("node-1"));
    await using other = await AgentChild.start(bundle.url, "node-1");
    agent.signal("SIGCONT");
    expect((await agent.seen("replaced")).message).toContain(
      "The name in agent/node-1 is already used by",
    );
    expect(await agent.seen("aborted")).toMatchObject({ reason: "agent-lease-lost" });
    expect(await other.seen("called")).toMatchObject({ task: handle.id });
  });

  test("a name has one live agent; that of a dead one is free when its lease is over", async () => {
    await using bundle = await setup();
    await using agent = await AgentChild.start(bundle.url, "node-1");
    await using second = await AgentChild.start(bundle.url, "node-1", {}, { registered: false });
    expect(await second.ended()).toBe(1);
    expect(second.complaints).toContain("code: 'AGENT_NAME_TAKEN'");
    agent.signal("SIGKILL");
    await agent.ended();
    await revokeLeaseOf(bundle.app.store, agentKey("node-1"));
    await using third = await AgentChild.start(bundle.url, "node-1");
    expect(third.address).not.toBe(agent.address);
  });
});

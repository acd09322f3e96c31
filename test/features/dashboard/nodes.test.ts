/** What the page of nodes reads. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { stateText } from "../../../src/cli/node-text.ts";
import type { NodeList, Right } from "../../../src/client/index.ts";
import type { Redact } from "../../../src/dashboard/redaction.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import type { View } from "../../../src/dashboard/views/view.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { checkNodes } from "../../../src/diagnosis/nodes.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { put } from "../../../src/store/part.ts";
import { agentKey, listLiveAgents } from "../../../src/task/read/live-agents.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { HANG_MS } from "../../support/hang.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { openCluster, WAIT } from "../fleets/cluster.ts";
import { writeNodes } from "./many-nodes.ts";
import { serveDashboard } from "./support.ts";

const POLL = { timeout: HANG_MS };
const work = rpcTask<string>({ name: "work", agent: (node) => node, method: "work" });

async function read<Answer = NodeList>(
  app: App,
  look: string,
  { rights = ["read", "payloads"], redact }: { rights?: Right[]; redact?: Redact } = {},
): Promise<Answer> {
  const [name = "", query] = look.split("?");
  const visitor = { rights: new Set(rights), user: undefined };
  const request = { name, view: VIEWS[name] as View, query: new URLSearchParams(query), visitor };
  return JSON.parse((await new ViewCache(app, systemClock, redact).read(request)).text);
}

const rowsOf = ({ groups }: NodeList) => groups.flatMap(({ rows }) => rows);

test("nodes: a reboot differs from a death until it is over, or overdue", async () => {
  await using cluster = await openCluster([work]);
  const { app } = cluster;
  await cluster.startWorker({ concurrency: 4 });
  await (await cluster.startAgent("dead")).stop();
  const reboot = async (name: string, count: number, within: "1h" | "1s") => {
    const agent = await cluster.startAgent(name);
    const task = await work.delay(name, { limit: { across: "reboots", running: 5 } });
    const { call, end } = await cluster.begun(count);
    await call.endsAgent({ within });
    const stopped = agent.stop();
    end.resolve(undefined);
    await stopped;
    return task;
  };
  await reboot("punctual", 1, "1h");
  await (await reboot("late", 2, "1s")).settle(WAIT);
  expect(rowsOf(await read(app, "nodes"))).toMatchObject([
    { name: "dead", state: "off", status: "down" },
    { name: "late", state: "off", status: "down", reboot: { overdue: true } },
    { name: "punctual", state: "off", status: "rebooting", reboot: { overdue: false } },
  ]);
  expect(await read(app, "overview")).toMatchObject({ nodes: { total: 3, rebooting: 1, down: 2 } });
  const next = await work.delay("punctual");
  expect((await cluster.reason(next.id, "agent-away")).text).toContain("which is rebooting");
  const nodes = async () => (await app.agents.nodes()).items;
  expect((await nodes()).map((node) => stateText(node, Date.now()))).toEqual([
    "off",
    expect.stringMatching(/^off after a reboot, due back .* ago$/),
    expect.stringMatching(/^rebooting for .*, due back in (59m|1h)/),
  ]);
  const [finding] = await checkNodes(app.store, await nodes(), Date.now());
  expect(finding?.message).toContain("rebooting: punctual; offline: dead, late");
  await Promise.all([cluster.startAgent("punctual"), cluster.startAgent("late")]);
  expect((await nodes()).filter((node) => node.reboot)).toEqual([]);
});

test.each([true, false])("nodes: a call is shown to those who may see it: %s", async (recorded) => {
  await using cluster = await openCluster([work]);
  const { app } = cluster;
  await cluster.startAgent("n");
  if (!recorded) {
    // As an older agent registers.
    const older = { ...(await listLiveAgents(app.store)).get("n"), records: undefined };
    await app.store.commit([{ guards: [], writes: [put(agentKey("n"), encodeRecord(older))] }]);
  }
  await cluster.startWorker({ concurrency: 4 });
  await work.delay("n", { id: "a" });
  (await cluster.begun(1)).call.progress(40);
  expect(await cluster.keys("accepted/")).toHaveLength(recorded ? 1 : 0);
  await expect
    .poll(async () => rowsOf(await read(app, "nodes")), POLL)
    .toMatchObject([{ status: "working", running: 1, task: { id: "a", percent: 40 } }]);
  const redact: Redact = (each) => ({ ...each, agent: undefined });
  for (const user of [{ rights: ["read" as const] }, { redact }]) {
    const [row] = rowsOf(await read(app, "nodes", user));
    expect([row?.status, row?.task]).toEqual(["working", undefined]);
  }
});

test("nodes: a store without any says nothing of them", async () => {
  await using served = await serveDashboard();
  expect(await read(served.app, "failed")).not.toHaveProperty("hasNodes");
  expect(await read(served.app, "overview")).not.toHaveProperty("nodes");
  await expect(read(served.app, "nodes?status=off")).rejects.toThrow("status must be one of");
  await expect(read(served.app, "nodes?label=rack")).rejects.toThrow("label must be name=value");
  await expect(read(served.app, "nodes?offset=x")).rejects.toThrow("offset must be");
});

test("nodes: with 1,000, reads and answers are bounded, and each can be reached", async () => {
  const store = new TroubledStore(createMemoryStorage().open());
  await using served = await serveDashboard([], {}, { store, beat: false });
  const { app } = served;
  await writeNodes(app, 1_000);
  const before = store.entriesRead;
  const all = await read(app, "nodes");
  // Two records of each node, and a few of each call.
  expect(store.entriesRead - before).toBeLessThan(2_300);
  expect(JSON.stringify(all).length).toBeLessThan(100_000);
  expect(all).toMatchObject({ by: "rack", counts: { down: 9, working: 50, idle: 941 } });
  expect(all.groups.slice(8, 10).map(({ value }) => value)).toEqual(["r9", "r10"]);
  expect([rowsOf(all).length, all.groups.flatMap(({ brief }) => brief).length]).toEqual([59, 1000]);
  for (const [query, count] of [
    ["status=down", 9],
    ["label=rack=r2", 25],
    ["label=constructor=&text=NODE-99", 11],
  ] as const) {
    expect(rowsOf(await read(app, `nodes?${query}`))).toHaveLength(count);
  }
  for (const by of ["-", "serial"]) {
    const names: string[] = [];
    for (let offset: number | undefined = 0; offset !== undefined;) {
      const page: NodeList = await read(app, `nodes?by=${by}&offset=${offset}`);
      expect(rowsOf(page)).toHaveLength(100);
      names.push(...rowsOf(page).map(({ name }) => name));
      offset = page.next;
    }
    expect(new Set(names).size).toBe(1_000);
  }
});

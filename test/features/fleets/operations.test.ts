import { expect, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { checkNodes } from "../../../src/diagnosis/nodes.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

const work = rpcTask<string>({ name: "work", agent: (node) => node, method: "work" });
const any = rpcTask({ name: "any", agent: { labels: {} }, method: "work" });

test("drain: a node finishes its calls and gets no new ones, also after a reboot", async () => {
  await using cluster = await openCluster([work, any]);
  const { agents } = cluster.app;
  const stateOf = async () => (await agents.nodes()).items[0]?.state;
  const [agent] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const running = await work.delay("n");
  const { end } = await cluster.begun(1);
  expect(await agents.drain("n", { reason: "new disks", by: "ops" })).toBe(true);
  expect(await stateOf()).toBe("draining");
  const [waiting, byLabels] = [await work.delay("n"), await any.delay()];
  await expect(agents.drain("n", { wait: 50 })).rejects.toMatchObject({ code: "WAIT_TIMEOUT" });
  end.resolve("done");
  expect(await agents.drain("n", { wait: "30s" })).toBe(false);
  expect([await running.result(WAIT), await stateOf()]).toEqual(["done", "drained"]);

  await agent.stop();
  await cluster.startAgent("n");
  await until(async () => (await stateOf()) === "drained" && (await byLabels.state()).waitsFor);
  expect(await cluster.reason(waiting.id, "agent-drained")).toMatchObject({
    text: expect.stringContaining("by ops: new disks"),
    remedy: "etask agents resume n",
  });
  expect(cluster.works).toHaveLength(1);
  expect([await agents.resume("n"), await agents.resume("n")]).toEqual([true, false]);
  await cluster.begun(3);
});

test("nodes: those that are off are listed by their labels until they are forgotten", async () => {
  await using cluster = await openCluster([]);
  const { agents } = cluster.app;
  const start = (name: string, zone: string) => cluster.startAgent(name, { labels: { zone } });
  const [off] = await Promise.all([start("a", "1"), start("b", "1"), start("c", "2")]);
  await off.stop();
  const listed = async () =>
    (await agents.nodes({ labels: { zone: "1" } })).items.map(({ name, state }) => [name, state]);
  expect(await listed()).toEqual([
    ["a", "off"],
    ["b", "open"],
  ]);
  await expect(agents.forget("b")).rejects.toThrow("Node b has a live agent");
  await expect(agents.drain("d")).rejects.toThrow(
    "No agent named d has registered; known agents: a, b, c",
  );
  await expect(agents.nodes({ label: {} } as never)).rejects.toThrow("label");
  await agents.forget("a");
  expect(await listed()).toEqual([["b", "open"]]);
});

test("unreachable: such a node takes no slot or attempt, and is reported", async () => {
  await using cluster = await openCluster([work]);
  await cluster.startAgent("cut", { advertise: `127.0.0.1:${await freePort()}` });
  await Promise.all([cluster.startAgent("n"), cluster.startWorker({ concurrency: 1 })]);
  const [first] = await work.delayMany(Array.from({ length: 20 }, () => "cut"));
  await work.delay("n");
  expect(await cluster.begun(1)).toMatchObject({ node: "n" });
  const { text } = await cluster.reason(first?.id as string, "agent-unreachable");
  expect(text).toContain("ECONNREFUSED");
  expect(await first?.state()).toMatchObject({ attempt: 0 });
  const { items } = await cluster.app.agents.nodes();
  expect(items.map(({ state }) => state)).toEqual(["unreachable", "open"]);
  expect(await checkNodes(cluster.app.store, items, Date.now())).toMatchObject([
    {
      level: "error",
      message: expect.stringContaining("cannot reach these registered agents: cut"),
    },
  ]);
});

/** `forget` with stale reads, with an agent that returns, and with what earlier calls have left. */
import { expect, test, vi } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { forgetNode } from "../../../src/broker/nodes/forget.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { createStaleStore } from "../../system/sim/stale-store.ts";
import { openCluster, WAIT } from "./cluster.ts";

type Input = { node: string; deaf?: boolean };
const N = { node: "n" };
const work = rpcTask<Input>({ name: "work", agent: ({ node }) => node, method: "work" });

test("forget does not succeed on a stale list of tasks", async () => {
  await using cluster = await openCluster([work]);
  const { store, agents } = cluster.app;
  await (await cluster.startAgent("n")).stop();
  const revision = await currentRevision(store);
  await work.delay(N, { id: "format" });
  const reads = createStaleStore(store);
  reads.stale("task/", revision);
  const forgetting = forgetNode(reads.store, systemClock, "n");
  await expect(forgetting).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  expect((await agents.forget("n")).ids).toEqual(["format"]);
});

test("forget says that it has begun if the agent returns meanwhile", async () => {
  await using cluster = await openCluster([work]);
  await (await cluster.startAgent("n")).stop();
  class SlowStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      if (parts[0]?.writes.some(({ key }) => key === "node/n")) await cluster.startAgent("n");
      return super.commit(parts);
    }
  }
  const forgetting = forgetNode(new SlowStore(cluster.app.store), systemClock, "n");
  await expect(forgetting).rejects.toThrow("came back while it was being forgotten");
});

test("forget keeps a node whose agent has come and gone meanwhile", async () => {
  await using cluster = await openCluster([work]);
  await (await cluster.startAgent("n")).stop();
  class SlowStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const isLast = parts[0]?.writes.some(({ key }) => key === "node/n");
      if (isLast) await (await cluster.startAgent("n")).stop();
      return super.commit(parts);
    }
  }
  const forgetting = forgetNode(new SlowStore(cluster.app.store), systemClock, "n");
  await expect(forgetting).rejects.toThrow("came back while it was being forgotten");
  expect((await cluster.app.agents.nodes()).items).toMatchObject([{ name: "n", state: "off" }]);
});

test.each(["finished", "retried"])("forget leaves no entry of a %s reboot", async (how) => {
  await using cluster = await openCluster([work]);
  const [agent] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const reboot = await work.delay(N);
  const { call, end } = await cluster.begun(1);
  await call.endsAgent();
  end.resolve(undefined);
  await agent.stop();
  const next = await cluster.startAgent("n");
  await reboot.result(WAIT);
  await next.stop();
  if (how === "retried") await cluster.app.tasks.retry(reboot.id, { input: { node: "other" } });
  await cluster.app.agents.forget("n");
  expect(await cluster.keys("restart/")).toEqual([]);
});

test("forget spares a task that was retried on another node", async () => {
  await using cluster = await openCluster([work]);
  const { store, agents, tasks } = cluster.app;
  const [old] = await Promise.all([cluster.startAgent("n"), cluster.startAgent("other")]);
  await cluster.startWorker();
  await work.delay({ ...N, deaf: true }, { id: "moved" });
  await cluster.begun(1);
  await tasks.cancel("moved", { grace: 0 });
  await tasks.wait("moved");
  await tasks.retry("moved", { input: { node: "other" } });
  await cluster.begun(2);
  old.store.away = true;
  await store.revoke((await store.get("agent/n"))?.lease ?? "");
  expect((await agents.forget("n")).ids).toEqual([]);
});

test("a call that has lost its permits cannot announce a reboot", async () => {
  await using cluster = await openCluster([work]);
  const { store, agents } = cluster.app;
  const [agent] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  await work.delay({ ...N, deaf: true });
  const { call } = await cluster.begun(1);
  agent.store.away = true;
  await store.revoke((await store.get("agent/n"))?.lease ?? "");
  await agents.forget("n", { keepTasks: true });
  agent.store.away = false;
  await expect(call.endsAgent()).rejects.toMatchObject({ code: "AGENT_GONE" });
  expect(await cluster.keys("restart/")).toEqual([]);
});

test("without the definition, forget stops the inputs that were given before it", async () => {
  const wipe = work.derive({ name: "wipe", limit: { key: ({ node }: Input) => node, running: 2 } });
  await using cluster = await openCluster([wipe]);
  await (await cluster.startAgent("n")).stop();
  for (const id of ["before", "after"]) await wipe.delay({ node: "other" }, { id });
  await using cli = await createApp({ store: cluster.app.store, logger: false });
  await cli.tasks.cancel("before");
  await cli.tasks.retry("before", { input: N });
  await cli.agents.forget("n");
  await cli.tasks.edit("after", { input: N });
  const methods = { work: () => "wiped" };
  await Promise.all([cluster.startAgent("n", { methods }), cluster.startWorker()]);
  const ends = await Promise.all(["before", "after"].map((id) => cli.tasks.wait(id)));
  expect(ends.map(({ state }) => state)).toEqual(["cancelled", "succeeded"]);
  await cli.tasks.retry("before");
  expect((await cli.tasks.wait("before")).state).toBe("succeeded");
});

test.each(["stays off", "is replaced"])(
  "forget stops a task that a worker has just checked, if the node %s",
  async (node) => {
    await using cluster = await openCluster([work]);
    await (await cluster.startAgent("n")).stop();
    const { store } = await cluster.startWorker();
    await using cli = await createApp({ store: cluster.app.store, logger: false });
    const read = store.get.bind(store);
    vi.spyOn(store, "get").mockImplementation(async (key) => {
      const entry = await read(key);
      if (key !== "forgotten/n" || entry) return entry;
      expect((await cli.agents.forget("n")).ids).toEqual([]);
      if (node === "is replaced") await cluster.startAgent("n", { methods: { work: () => {} } });
      return entry;
    });
    const handle = await cli.tasks.enqueue("work", N);
    expect((await handle.settle(WAIT)).state).toBe("cancelled");
  },
);

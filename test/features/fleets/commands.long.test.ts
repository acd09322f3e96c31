/** Commands about a node read its accepted calls and its waiting tasks. */
import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { checkAbandonedCalls } from "../../../src/diagnosis/abandoned-calls.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

type Input = { node: string; deaf?: boolean };
const N = { node: "n" };
const work = rpcTask<Input, Input>({ name: "work", agent: ({ node }) => node, method: "work" });
const any = rpcTask({ name: "any", agent: { labels: {} }, method: "work" });
const reboot = work.derive({ name: "reboot", whileDrained: true });
const idsOf = (tasks: readonly { id: string }[]) => tasks.map(({ id }) => id).sort();

test.each(["work", "any"])("drain waits for %s on an agent without a lease", async (name) => {
  await using cluster = await openCluster([work, any]);
  const { agents, tasks, store } = cluster.app;
  const [agent] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const task = await tasks.enqueue(name, N, { id: "format" });
  const { end } = await cluster.begun(1);
  await until(async () => (await task.state()).agent);
  agent.store.away = true;
  await store.revoke((await store.get(agentKey("n")))?.lease ?? "");
  await expect(agents.drain("n", { wait: 0 })).rejects.toThrow("calls after 0 ms (format)");
  end.resolve("done");
  await agents.drain("n", { wait: "30s" });
  expect(await task.result(WAIT)).toBe("done");
});

test("forget cancels a node's tasks wherever they wait, and no others", async () => {
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.run(work, N, { queue: "paused" }),
  });
  await using cluster = await openCluster([work, flow]);
  const { agents, tasks, queues } = cluster.app;
  const [old] = await Promise.all([cluster.startAgent("n"), cluster.startAgent("other")]);
  await Promise.all([old.stop(), queues.pause("paused"), cluster.startWorker()]);
  const limit = { across: "one", running: 1 };
  const other = await work.delay({ node: "other" }, { limit });
  await cluster.begun(1);
  await work.delay(N, { id: "line" });
  await work.delay(N, { id: "delayed", in: "1h" });
  await work.delay(N, { id: "limited", limit });
  await flow.delay(undefined, { id: "flow" });
  await cluster.reason("line", "agent-away");
  await until(() => tasks.get("flow/work"));
  const { waiting } = await agents.get("n");
  expect(Object.fromEntries(waiting.map(({ id, waitsFor }) => [id, waitsFor]))).toEqual({
    line: "node",
    delayed: "time",
    limited: "queue",
    "flow/work": "queue",
  });
  await expect(agents.forget("other")).rejects.toThrow("live agent");
  expect(await agents.forget("n")).toEqual({ cancelled: 4, kept: 0, ids: idsOf(waiting) });
  const { items } = await tasks.list({ agent: "n", state: "cancelled" });
  expect(idsOf(items)).toEqual(idsOf(waiting));
  expect(await other.state()).toMatchObject({ state: "running", cancel: undefined });
  await tasks.wait("flow");
  await tasks.retry("flow", { force: true });
  await until(async () => (await tasks.get("flow/work"))?.state === "pending");
  expect(idsOf((await tasks.list({ agent: "n", state: "pending" })).items)).toEqual(["flow/work"]);
});

test("forget also stops a task whose agent was not known yet, until it is retried", async () => {
  await using cluster = await openCluster([work]);
  await using producer = await createApp({ store: cluster.app.store, logger: false });
  const { agents, tasks } = producer;
  await (await cluster.startAgent("n")).stop();
  await tasks.enqueue("work", N, { id: "old" });
  await tasks.enqueue("work", N, { id: "retried" });
  await tasks.cancel("retried");
  await tasks.retry("retried");
  await agents.forget("n");
  await tasks.enqueue("work", N, { id: "new" });
  await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  for (const id of ["old", "retried"]) {
    expect((await tasks.wait(id)).cancel?.reason).toBe("Node n was forgotten");
  }
  expect((await cluster.begun(1)).call.task).toBe("new");
  await tasks.retry("old");
  expect((await cluster.begun(2)).call.task).toBe("old");
});

test("forget with keepTasks leaves the tasks to the next node", async () => {
  await using cluster = await openCluster([work]);
  await (await cluster.startAgent("n")).stop();
  await work.delay(N, { id: "kept" });
  const report = await cluster.app.agents.forget("n", { keepTasks: true });
  expect(report).toEqual({ cancelled: 0, kept: 1, ids: ["kept"] });
  await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  expect((await cluster.begun(1)).call.task).toBe("kept");
});

test("a method that did not stop is named as the cause", async () => {
  await using cluster = await openCluster([work]);
  const { agents, tasks, store } = cluster.app;
  await Promise.all([cluster.startAgent("n", { callsMax: 1 }), cluster.startWorker()]);
  await work.delay({ ...N, deaf: true }, { id: "hung", limit: { across: "disks", running: 2 } });
  await cluster.begun(1);
  await tasks.cancel("hung", { grace: 0 });
  const endedAt = Number((await tasks.wait("hung")).finishedAt);
  await work.delay(N, { id: "next" });
  await until(async () => (await cluster.reason("next", "agent-busy")).stalled);
  expect(await cluster.reason("next", "agent-busy")).toMatchObject({
    text: expect.stringContaining("The method of task hung"),
    remedy: "etask agents get n",
  });
  expect(await agents.get("n")).toMatchObject({
    calls: [{ id: "hung", state: "cancelled", status: "abandoned" }],
    permits: [{ limit: "disks", task: "hung", heldBy: "call" }],
  });
  expect(await checkAbandonedCalls(store, endedAt)).toEqual([]);
  expect((await checkAbandonedCalls(store, endedAt + 30_000))[0]?.message).toContain(": hung");
});

test("get shows the permits of a node that did not come back", async () => {
  await using cluster = await openCluster([work]);
  const [agent] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const task = await work.delay(N, { limit: { across: "down", key: "rack 1", running: 1 } });
  const { call, end } = await cluster.begun(1);
  const permit = { limit: "down", key: "rack 1", task: task.id };
  expect((await cluster.app.agents.get("n")).permits).toEqual([{ ...permit, heldBy: "call" }]);
  await call.endsAgent({ within: "1s" });
  const stopped = agent.stop();
  end.resolve(undefined);
  await Promise.all([stopped, task.settle(WAIT)]);
  expect((await cluster.app.agents.get("n")).permits).toEqual([{ ...permit, heldBy: "node" }]);
});

test("lists and bulk operations take agent as a filter", async () => {
  await using cluster = await openCluster([work]);
  const { tasks } = cluster.app;
  const methods = { work: () => Promise.reject(new Error("No disk")) };
  const worker = await cluster.startWorker();
  for (const node of ["a", "b"]) {
    await cluster.startAgent(node, { methods });
    await (await work.delay({ node }, { id: node })).settle(WAIT);
  }
  await worker.stop();
  const filter = { agent: "a" };
  expect(idsOf((await tasks.list({ agent: ["a", "c"], latest: true })).items)).toEqual(["a"]);
  expect(idsOf((await tasks.failed(filter)).items)).toEqual(["a"]);
  expect((await tasks.retryMany(filter)).ids).toEqual(["a"]);
  await tasks.retry("b");
  expect((await tasks.editMany(filter, { priority: 9 })).ids).toEqual(["a"]);
  expect((await tasks.cancelMany(filter)).ids).toEqual(["a"]);
  expect((await tasks.removeMany(filter)).ids).toEqual(["a"]);
  await expect(tasks.list({ agent: "" })).rejects.toThrow("agent");
});

test("drain, reboot, resume: only tasks with whileDrained run, past all others", async () => {
  await using cluster = await openCluster([work, reboot]);
  const { agents } = cluster.app;
  const start = () => cluster.startAgent("n", { callsMax: 1 });
  const [agent] = await Promise.all([start(), cluster.startWorker()]);
  await agents.drain("n", { wait: "30s" });
  const [first] = await work.delayMany(Array.from({ length: 40 }, () => N));
  const rebooting = await reboot.delay(N);
  const { call, end } = await cluster.begun(1);
  expect(call.task).toBe(rebooting.id);
  for (const id of ["check-1", "check-2"]) {
    await work.delay(N, { id, whileDrained: true });
    await cluster.reason(id, "agent-busy");
  }
  await call.endsAgent({ within: "1m" });
  end.resolve("rebooted");
  await agent.stop();
  expect((await agents.get("n")).calls).toMatchObject([{ status: "rebooting" }]);
  await start();
  await rebooting.result(WAIT);
  for (const count of [2, 3]) (await cluster.begun(count)).end.resolve("checked");
  await agents.drain("n", { wait: "30s" });
  const tasks = cluster.works.slice(1).map((each) => each.call.task);
  expect(tasks.sort()).toEqual(["check-1", "check-2"]);
  await agents.resume("n");
  expect((await cluster.begun(4)).call.task).toBe(first?.id);
});

test("whileDrained applies to steps and to tasks by name", async () => {
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.run(work, N, { whileDrained: true }),
  });
  await using cluster = await openCluster([work, reboot, flow]);
  await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  await cluster.app.agents.drain("n");
  await flow.delay(undefined, { id: "flow" });
  expect((await cluster.begun(1)).call.task).toBe("flow/work");
  await expect(flow.delay(undefined, { whileDrained: true })).rejects.toThrow("flow is not one");
  await using producer = await createApp({ store: cluster.app.store, logger: false });
  await producer.tasks.enqueue("reboot", N, { id: "by-name" });
  expect((await cluster.begun(2)).call.task).toBe("by-name");
  await chain(reboot, work).delay(N, { id: "chain" });
  expect((await cluster.begun(3)).call.task).toBe("chain/1.reboot");
});

/** Labels only choose a node: the rules of agents hold for such calls as for any other. */
import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

const labels = { zone: "b" };
const byLabels = { agent: { labels }, method: "work" };
const DEAF = { deaf: true };

type Cluster = Awaited<ReturnType<typeof openCluster>>;

function startAll(cluster: Cluster, names: readonly string[], options = {}) {
  return Promise.all(names.map((name) => cluster.startAgent(name, { labels, ...options })));
}

test("labels: a call keeps its node and its permit when its worker dies", async () => {
  const work = rpcTask<number>({ name: "work", ...byLabels, limit: { running: 1 } });
  await using cluster = await openCluster([work]);
  await startAll(cluster, ["a", "b"]);
  const worker = await cluster.startWorker();
  const [first, second] = await work.delayMany([1, 2]);
  const { node, call, end } = await cluster.begun(1);
  expect(await cluster.keys("accepted/")).toEqual([`accepted/${node}/${call.task}`]);
  const { fence } = call;
  await worker.kill();
  await cluster.startWorker();
  await until(() => call.fence > fence);
  expect([cluster.works.length, call.signal.aborted]).toEqual([1, false]);
  end.resolve("done");
  expect(await first?.result(WAIT)).toBe("done");
  expect((await cluster.begun(2)).call.task).toBe(second?.id);
});

test("labels: a call can reboot its node, and succeeds when that node is back", async () => {
  const reboot = rpcTask({ name: "reboot", ...byLabels });
  await using cluster = await openCluster([reboot]);
  const [a] = await startAll(cluster, ["a"]);
  await cluster.startWorker();
  const handle = await reboot.delay();
  const { call, end } = await cluster.begun(1);
  await startAll(cluster, ["b"]);
  await call.endsAgent();
  end.resolve("rebooted");
  await until(async () => (await cluster.app.agents.get("a")).calls[0]?.status === "rebooting");
  await a?.stop();
  await startAll(cluster, ["a"]);
  expect(await handle.result(WAIT)).toBe("rebooted");
  expect(cluster.works).toHaveLength(1);
});

test("labels: a method that outlasts a cancel holds the permit, and a retry takes its result", async () => {
  const work = rpcTask<object>({ name: "work", ...byLabels, limit: { running: 1 } });
  await using cluster = await openCluster([work]);
  const [worker] = await Promise.all([cluster.startWorker(), startAll(cluster, ["a", "b"])]);
  const handle = await work.delay(DEAF);
  const { node, end } = await cluster.begun(1);
  await handle.cancel({ grace: 0 });
  await handle.settle(WAIT);
  const next = await work.delay({});
  const why = async () => (await cluster.app.tasks.why(next.id)).reasons[0]?.text;
  await expect.poll(why).toContain(`Node ${node} holds the permit`);
  await worker.kill();
  await cluster.startWorker();
  await until(async () => (await cluster.keys("held/")).length === 1);
  expect(await why()).toContain(`Node ${node} holds the permit`);
  await next.cancel();
  await handle.retry();
  expect((await cluster.reason(handle.id, "agent-busy")).text).toContain(`agent ${node}`);
  end.resolve("late");
  expect(await handle.result(WAIT)).toBe("late");
  expect(cluster.works).toHaveLength(1);
});

test("labels: a retry with a new input waits until the old method has ended", async () => {
  const work = rpcTask<object>({ name: "work", ...byLabels });
  await using cluster = await openCluster([work]);
  await Promise.all([startAll(cluster, ["a", "b"]), cluster.startWorker()]);
  const handle = await work.delay(DEAF);
  const { end } = await cluster.begun(1);
  await handle.cancel({ grace: 0 });
  await handle.settle(WAIT);
  await handle.retry({ input: { again: true } });
  await cluster.reason(handle.id, "agent-busy");
  expect(cluster.works).toHaveLength(1);
  end.resolve("old");
  (await cluster.begun(2)).end.resolve("new");
  expect(await handle.result(WAIT)).toBe("new");
});

test("labels: a node gets tasks by name and by different labels in one order", {
  tags: "long",
}, async () => {
  const work = rpcTask<number>({
    name: "work",
    agent: (n) => [{ labels }, "a", { labels: {} }][n % 3] ?? "",
    method: "work",
  });
  await using cluster = await openCluster([work]);
  await Promise.all([startAll(cluster, ["a"], { callsMax: 1 }), cluster.startWorker()]);
  await work.delay(1, { priority: 9 });
  await cluster.begun(1);
  const priorities = [1, 1, 1, 9, 5, 9, 1, 9, 5];
  for (const [n, priority] of priorities.entries()) await work.delay(n, { priority });
  await until(async () => (await cluster.keys("call/")).length === priorities.length);
  for (let count = 1; count <= priorities.length; count += 1) {
    // A task that arrives just when the slot is freed does not pass those that wait.
    const fresh = work.delay(100 + count, { priority: 0 });
    (await cluster.begun(count)).end.resolve(undefined);
    await fresh;
  }
  await cluster.begun(10);
  expect(cluster.works.slice(1).map(({ input }) => input)).toEqual([3, 5, 7, 4, 8, 0, 1, 2, 6]);
});

test("labels: a task that waits for a method holds up no node that lacks it", async () => {
  const scrub = rpcTask({ name: "scrub", ...byLabels, method: "scrub", priority: 9 });
  const work = rpcTask({ name: "work", agent: "b", method: "work" });
  await using cluster = await openCluster([scrub, work]);
  const methods = { scrub: () => "scrubbed" };
  const [a] = await startAll(cluster, ["a"], { methods });
  await a?.stop();
  await Promise.all([startAll(cluster, ["b"], { callsMax: 1 }), cluster.startWorker()]);
  const handle = await scrub.delay();
  expect((await cluster.reason(handle.id, "agent-away")).text).toContain("agent a");
  await work.delayMany([undefined, undefined]);
  (await cluster.begun(1)).end.resolve(undefined);
  await cluster.begun(2);
  await startAll(cluster, ["a"], { methods });
  expect(await handle.result(WAIT)).toBe("scrubbed");
  expect(await handle.state()).toMatchObject({ attempt: 1 });
});

test("labels: a method that no known node has fails the task", async () => {
  const scrub = rpcTask({ name: "scrub", ...byLabels, method: "scrub" });
  await using cluster = await openCluster([scrub]);
  const [[a]] = await Promise.all([startAll(cluster, ["a", "b"]), cluster.startWorker()]);
  await a?.stop();
  const { error } = await (await scrub.delay())
    .settle(WAIT)
    .then((end) => end as { error?: object });
  expect(error).toMatchObject({ code: "AGENT_METHOD_UNKNOWN" });
});

test("labels: why tells no such node, busy, drained and off apart", async () => {
  const work = rpcTask({ name: "work", ...byLabels });
  await using cluster = await openCluster([work]);
  await Promise.all([cluster.startAgent("other"), cluster.startWorker()]);
  const [first, second] = await work.delayMany([undefined, undefined]);
  const text = async (code: string) => (await cluster.reason(second?.id ?? "", code)).text;
  expect(await text("no-such-agent")).toMatch(/no node has the labels zone=b$/);
  const [a] = await startAll(cluster, ["a"], { callsMax: 1 });
  const { call, end } = await cluster.begun(1);
  expect(call.task).toBe(first?.id);
  await expect.poll(() => text("agent-busy")).toContain(`concurrency limit: it runs ${first?.id}`);
  const waitingAt = async (node: string) => (await cluster.app.agents.get(node)).waiting;
  await expect.poll(() => waitingAt("a")).toMatchObject([{ id: second?.id, waitsFor: "node" }]);
  expect(await waitingAt("other")).toEqual([]);
  await cluster.app.agents.drain("a", { reason: "new disks" });
  expect(await text("agent-drained")).toContain("new disks");
  end.resolve(undefined);
  await a?.stop();
  await cluster.app.agents.resume("a");
  expect(await text("agent-away")).toContain("offline");
});

test("labels: why counts the nodes by their states", async () => {
  const work = rpcTask({ name: "work", ...byLabels });
  await using cluster = await openCluster([work]);
  const [[a]] = await Promise.all([startAll(cluster, ["a", "b", "c"]), cluster.startWorker()]);
  await Promise.all([a?.stop(), cluster.app.agents.drain("b"), cluster.app.agents.drain("c")]);
  const { text } = await cluster.reason((await work.delay()).id, "agent-drained");
  expect(text).toMatch(/Any of 3 nodes with the labels zone=b will do: 2 are drained, 1 is off$/);
});

test("labels: retries go to the nodes on which the task has not failed, then to the first again", {
  tags: "long",
}, async () => {
  const work = rpcTask({ name: "work", ...byLabels, retry: { attempts: 4, delay: 0 } });
  await using cluster = await openCluster([work]);
  const names = ["a", "b", "c", "d", "e"];
  await Promise.all([startAll(cluster, names), cluster.startWorker()]);
  const handle = await work.delay();
  for (let count = 1; count <= 6; count += 1) {
    if (count === 5) await handle.settle(WAIT).then(() => handle.retry());
    (await cluster.begun(count)).end.reject(new Error("bad disk"));
  }
  const nodes = cluster.works.map(({ node }) => node);
  expect(nodes.slice(0, 5).sort()).toEqual(names);
  expect(nodes[5]).toBe(nodes[0]);
});

test("labels: a retry waits for a busy node rather than go back to the one that has failed it", async () => {
  const work = rpcTask({ name: "work", ...byLabels, retry: { attempts: 2, delay: 0 } });
  await using cluster = await openCluster([work]);
  await Promise.all([startAll(cluster, ["a", "b"], { callsMax: 1 }), cluster.startWorker()]);
  await work.delayMany([undefined, undefined]);
  const [failing, other] = [await cluster.begun(1), await cluster.begun(2)];
  failing.end.reject(new Error("bad disk"));
  await cluster.reason(failing.call.task, "agent-busy");
  other.end.resolve(undefined);
  expect(await cluster.begun(3)).toMatchObject({ node: other.node });
});

test("labels: whileDrained runs on a drained node, and only such a task does", async () => {
  const work = rpcTask<string>({ name: "work", ...byLabels });
  await using cluster = await openCluster([work]);
  await Promise.all([startAll(cluster, ["a"], { callsMax: 1 }), cluster.startWorker()]);
  await cluster.app.agents.drain("a");
  await work.delay("ordinary");
  await work.delayMany(["first", "second"], { whileDrained: true });
  (await cluster.begun(1)).end.resolve(undefined);
  await cluster.begun(2);
  expect(cluster.works.map(({ input }) => input)).toEqual(["first", "second"]);
});

test("labels: when its node is forgotten, the task goes on at another", async () => {
  const work = rpcTask({ name: "work", ...byLabels, retry: { attempts: 2, delay: 0 } });
  await using cluster = await openCluster([work]);
  const [[a], worker] = await Promise.all([startAll(cluster, ["a"]), cluster.startWorker()]);
  const handle = await work.delay();
  await cluster.begun(1);
  await worker.stop();
  await a?.kill();
  expect(await cluster.app.agents.forget("a")).toMatchObject({ cancelled: 0 });
  await Promise.all([startAll(cluster, ["b"]), cluster.startWorker()]);
  (await cluster.begun(2)).end.resolve("done");
  expect(await handle.result(WAIT)).toBe("done");
});

test("labels: an agent without the task's key still serves it", async () => {
  const work = rpcTask<string>({ name: "work", ...byLabels });
  const codec = encrypt({ keys: [Buffer.alloc(32, 7).toString("base64")] });
  await using cluster = await openCluster([work], { codec });
  await Promise.all([startAll(cluster, ["a"]), cluster.startWorker()]);
  const handle = await work.delay("secret");
  const { input, end } = await cluster.begun(1);
  expect([input, await cluster.keys("accepted/")]).toEqual(["secret", []]);
  end.resolve("done");
  expect(await handle.result(WAIT)).toBe("done");
});

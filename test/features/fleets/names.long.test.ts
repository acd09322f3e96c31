/** Lists filter by node, and lists and trees name the nodes of their tasks. */
import { expect, test } from "vitest";
import { createDashboard, type DashboardOptions } from "../../../src/dashboard/index.ts";
import { type App, createApp, defineTask, type TaskFilter } from "../../../src/index.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { nodesText } from "../../../src/task/nodes/node-names.ts";
import { makeSandbox } from "../cli/command.ts";
import { openCluster, until, WAIT } from "./cluster.ts";
import { reboot, repair, rollout, TASKS } from "./rollout.ts";

async function idsOf(app: App, filter: TaskFilter): Promise<string[]> {
  return (await app.tasks.list(filter)).items.map(({ id }) => id);
}

async function untilWaiting(app: App, count: number): Promise<void> {
  await until(async () => {
    const { items } = await app.tasks.list({ state: "scheduled" });
    return items.filter(({ waitsForNode }) => waitsForNode).length === count;
  });
}

test("the filter node selects tasks and steps that wait for a node or run on it", async () => {
  await using cluster = await openCluster(TASKS);
  const { app } = cluster;
  await Promise.all([cluster.startAgent("a1"), cluster.startWorker()]);
  await rollout.delay(["a1", "b1"], { id: "r" });
  await reboot.delay("b1", { id: "later", in: "1h" });
  await repair.delay(undefined, { id: "any" });
  await Promise.all([cluster.begun(1), untilWaiting(app, 2)]);
  expect(await idsOf(app, { node: "a1" })).toEqual(["r/node.renew.00000/reboot"]);
  const { items } = await app.tasks.list({ node: ["b1", "c1"] });
  expect(items.map(({ id, node, waitsForNode }) => [id, node, waitsForNode])).toEqual([
    ["later", "b1", undefined],
    ["r/node.renew.00001/reboot", "b1", "b1"],
  ]);
  expect((await app.tasks.get("any"))?.waitsForNode).toEqual({ labels: { rack: "z" } });
  expect((await app.tasks.cancelMany({ node: "b1" })).ids).toHaveLength(2);
  await expect(app.tasks.list({ node: "a/b" })).rejects.toThrow("node must be");
});

test("a task that has moved on belongs to its first node only after it has ended", async () => {
  await using cluster = await openCluster(TASKS);
  const { app } = cluster;
  for (const name of ["z1", "z2"]) await cluster.startAgent(name, { labels: { rack: "z" } });
  await cluster.startWorker();
  const task = await repair.delay(undefined, { id: "any" });
  const first = await cluster.begun(1);
  first.end.reject(new Error("No disk"));
  const second = await cluster.begun(2);
  await until(async () => (await task.state()).node === second.node);
  expect(await idsOf(app, { node: first.node })).toEqual([]);
  second.end.reject(new Error("No disk"));
  await task.settle(WAIT);
  for (const { node } of [first, second]) expect(await idsOf(app, { node })).toEqual(["any"]);
  expect(await idsOf(app, { agent: first.node })).toEqual([]);
  expect((await app.tasks.failed({ node: first.node })).items).toHaveLength(1);
  expect((await app.tasks.failed({ node: "z3" })).items).toEqual([]);
});

test("a tree shows the items under way first, and at most three nodes for a task", async () => {
  const direct = defineTask({
    name: "direct",
    run: (nodes: string[], ctx) => ctx.map(reboot, nodes),
  });
  await using cluster = await openCluster([...TASKS, direct]);
  const { app } = cluster;
  await cluster.startWorker();
  await rollout.delay([...Array.from({ length: 12 }, (_, n) => `a${n}`), "b1"], { id: "r" });
  await direct.delay(["c1", "c2", "c3", "c4"], { id: "d" });
  await untilWaiting(app, 6);
  const items = (await app.tasks.tree("r"))?.steps[0]?.tasks.slice(0, 3);
  expect(items?.map((item) => nodesText(item))).toEqual(["a0", "b1", undefined]);
  const tree = await app.tasks.tree("d");
  expect(tree && nodesText(tree)).toBe("c1, c2, c3, …");
});

test.each<[string, Partial<DashboardOptions>, boolean]>([
  ["all rights", {}, true],
  ["a redact of inputs", { redact: (task) => ({ ...task, input: undefined }) }, true],
  ["no payloads", { authorize: () => ["read"] }, false],
  ["a redact of agents", { redact: (task) => ({ ...task, agent: undefined }) }, false],
  ["a redact of waitsFor", { redact: (task) => ({ ...task, waitsFor: undefined }) }, false],
])("the dashboard with %s", async (_, options, isShown) => {
  await using cluster = await openCluster(TASKS);
  await cluster.startWorker();
  await rollout.delay(["b-one"], { id: "r" });
  await repair.delay(undefined, { id: "any" });
  await untilWaiting(cluster.app, 2);
  const dashboard = createDashboard(cluster.app, { authorize: () => "all", ...options });
  const get = (path: string) => dashboard.fetch(new Request(`http://localhost/api/${path}`));
  const list = await (await get("tasks")).text();
  const tree = await (await get("tree?id=r")).text();
  expect(list.includes('"node":"b-one","waitsForNode":"b-one"')).toBe(isShown);
  expect(list.includes('"waitsForNode":"rack=z"')).toBe(isShown);
  expect(tree.includes('"nodes":"b-one"')).toBe(isShown);
  expect((await get("tasks?node=b-one")).status).toBe(options.authorize ? 403 : 200);
});

test("etask tasks list and tree name the nodes", async () => {
  await using sandbox = await makeSandbox();
  await using store = await openStore(sandbox.store);
  await using app = await createApp({ store, tasks: TASKS, logger: false });
  await app.createWorker({ drain: 0 }).start();
  await rollout.delay(["a1", "b1"], { id: "r" });
  await repair.delay(undefined, { id: "any" });
  await reboot.delay("b1", { id: "later", in: "1h" });
  await untilWaiting(app, 3);
  expect((await sandbox.etask("tasks", "list")).stdout).toMatch(/any .* waits for rack=z/);
  const { stdout } = await sandbox.etask("tasks", "list", "--node", "b1");
  expect(stdout).toMatch(/later .* for b1: in .*\n.*00001\/reboot .* waits for b1[^\n]*$/);
  expect((await sandbox.etask("tasks", "tree", "r")).stdout).toContain("node.renew.00001 [b1]");
});

/** What findings and alerts say about trouble on nodes, and what they advise. */
import { expect, test } from "vitest";
import { RULES } from "../../../src/broker/why/rules.ts";
import type { NodeList } from "../../../src/client/index.ts";
import { redactionFor } from "../../../src/dashboard/redaction.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { countNodes, NODES } from "../../../src/dashboard/views/nodes.ts";
import { forAlerts } from "../../../src/diagnosis/gist.ts";
import { defineTask, snooze } from "../../../src/index.ts";
import {
  CommandFailedError,
  CommandNotFoundError,
} from "../../../src/kinds/command/command-errors.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { markNotStarted } from "../../../src/kinds/rpc/start-failures.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const ROUTE = { name: "work", method: "work", agent: (node: string) => node };

async function open(tasks: readonly RegisteredTask[]) {
  const world = createWorld();
  const fleet = createFleet(world);
  const { app } = await fleet.startWorker(tasks);
  return {
    world,
    fleet,
    app,
    agent: (name: string, more = {}) => fleet.startAgent(name, app.store, more),
    pass: (ms: number) => world.drive(world.clock.sleep(ms)),
    alerts: () => world.drive(diagnose(app.store, world.clock, { see: forAlerts })),
    why: async (id: string) => (await world.drive(app.tasks.why(id))).reasons[0],
    [Symbol.asyncDispose]: async () => {
      await fleet[Symbol.asyncDispose]();
      await world[Symbol.asyncDispose]();
    },
  };
}

test("findings: a workflow's alert has the node, step and exit code, but no output", async () => {
  const work = rpcTask<string>(ROUTE);
  const flow = defineTask({ name: "flow", run: (node: string, ctx) => ctx.run(work, node) });
  await using scene = await open([work, flow]);
  await scene.agent("n1");
  const handle = await flow.delay("n1");
  const { end } = await scene.fleet.begun(1);
  end.reject(new CommandFailedError("a.sh failed: s3cret", { exitCode: 73 }));
  await scene.world.drive(handle.settle());

  const task = await handle.state();
  expect(task.error).toMatchObject({ node: "n1", step: "work", exitCode: 73 });
  const alerts = await scene.alerts();
  expect(alerts[0]?.message).toMatch(/exit code 73\) on node n1: .*step work/);
  expect(JSON.stringify(alerts)).not.toContain("s3cret");
  const visitor = { rights: new Set(["payloads" as const]), user: undefined };
  const { redact } = redactionFor(visitor, (each) => ({ ...each, agent: undefined }));
  expect(JSON.stringify(redact(task).error)).not.toContain('"node"');
});

test.for([{ timeout: { soft: "1s", hard: "2s" } }, { totalTimeout: "2s" }] as const)(
  "findings: a call that ignores its time limit has its node (%o)",
  async (limit) => {
    const work = rpcTask<string>({ ...ROUTE, ...limit });
    const flow = defineTask({ name: "flow", run: (node: string, ctx) => ctx.run(work, node) });
    await using scene = await open([work, flow]);
    await scene.agent("n1", { methods: { work: () => scene.world.clock.sleep(5_000) } });
    const handle = await flow.delay("n1");
    await scene.pass(6_000);

    expect((await handle.state()).error).toMatchObject({ node: "n1", step: "work" });
  },
);

test("findings: tasks that fail in different ways on one node name that node", async () => {
  const work = rpcTask<string>(ROUTE);
  const flow = defineTask({ name: "flow", run: (node: string, ctx) => ctx.run(work, node) });
  await using scene = await open([work, flow]);
  await scene.agent("n1");
  for (const [index, exit] of [{ exitCode: 73 }, { signal: "SIGKILL" } as const].entries()) {
    const handle = await flow.delay("n1");
    (await scene.fleet.begun(index + 1)).end.reject(new CommandFailedError("", exit));
    await scene.world.drive(handle.settle());
  }

  expect((await scene.alerts())[0]?.message).toMatch(/^Different errors on node n1: 2 flow tasks/);
});

test("findings: an atMostOnce program that was killed gets no plain retry", async () => {
  const work = rpcTask<string>({ ...ROUTE, atMostOnce: true });
  await using scene = await open([work]);
  await scene.agent("n1");
  const handle = await work.delay("n1", { id: "w" });
  (await scene.fleet.begun(1)).end.reject(new CommandFailedError("", { signal: "SIGKILL" }));
  await scene.world.drive(handle.settle());

  expect(await scene.alerts()).toMatchObject([
    {
      message: expect.stringMatching(/killed by SIGKILL.*may have done its work$/),
      advice: expect.stringMatching(/^They may have done their work/),
      command: expect.stringMatching(/^etask tasks failed --name work /),
    },
  ]);
});

test("findings: no advice lets more calls run on a busy node", () => {
  expect(RULES["agent-busy"]).not.toHaveProperty("step");
});

test("findings: a limit that keeps the calls of a node apart is not to be raised", async () => {
  const limit = { across: "node", key: ROUTE.agent, running: 1 };
  const work = rpcTask<string>({ ...ROUTE, limit });
  await using scene = await open([work]);
  await scene.agent("n1");
  await work.delay("n1");
  await scene.fleet.begun(1);
  await work.delay("n1", { id: "reboot" });

  const reason = await scene.why("reboot");
  expect(reason).toMatchObject({ code: "limit", remedy: "etask agents get n1" });
  expect(reason.limit?.more).toBeUndefined();
});

test("findings: a rack that goes down is one finding", async () => {
  const work = rpcTask<string>(ROUTE);
  await using scene = await open([work]);
  const start = (name: string) => scene.agent(name, { labels: { env: "prod", rack: name[0] } });
  await start("a1");
  for (const agent of [await start("b1"), await start("b2")]) await scene.world.drive(agent.stop());
  for (const node of ["b1", "b2"]) await work.delay(node);
  await scene.pass(31_000);

  expect(await scene.alerts()).toMatchObject([
    {
      code: "nodes-down",
      message: expect.stringMatching(/^2 of 2 nodes with the label rack=b .*: b1, b2\. Tasks are/),
    },
  ]);
});

test("findings: a rollout says which dead node it may be waiting for", async () => {
  const work = rpcTask<string>({ ...ROUTE, beforeCall: () => snooze("20s", "等待其他节点") });
  const rollout = defineTask({ name: "rollout", run: (_: number, ctx) => ctx.map(work, ["n1"]) });
  await using scene = await open([work, rollout]);
  await scene.agent("n1");
  await scene.world.drive((await scene.agent("n2")).stop());
  await rollout.delay(1, { id: "r" });
  await scene.pass(31_000);

  expect((await scene.why("r")).text).toMatch(/: 等待其他节点\. Meanwhile node n2 is down/);
  const [down, held] = await scene.alerts();
  expect(down).toMatchObject({ code: "nodes-down" });
  expect(held).toMatchObject({
    code: "calls-held-back",
    message: expect.stringMatching(/, so rollout is blocked\. Meanwhile node n2 is down/),
    command: "etask agents get n2",
  });
  expect(held?.causedBy).toBeUndefined();
});

test("findings: a single node that is down is reported for 15 minutes, or while tasks wait", async () => {
  const work = rpcTask<string>(ROUTE);
  await using scene = await open([work]);
  for (const name of ["dead", "spare"]) await scene.world.drive((await scene.agent(name)).stop());
  await scene.world.drive(scene.app.agents.drain("spare"));
  const down = async () => (await scene.alerts()).filter(({ code }) => code === "nodes-down");
  await scene.pass(25_000);
  expect(await down()).toEqual([]);
  await scene.pass(6_000);
  expect(await down()).toMatchObject([{ level: "warning", subject: { name: "dead" } }]);
  await scene.pass(900_000);
  expect(await down()).toEqual([]);

  await work.delay("dead");
  await scene.pass(31_000);
  const away = (await scene.alerts()).find(({ code }) => code === "agent-away");
  expect(await down()).toMatchObject([{ key: away?.causedBy }]);
});

test("findings: after the advised drain, no advice drains or resumes that node", async () => {
  const work = rpcTask<string>(ROUTE);
  await using scene = await open([work]);
  const { world, app } = scene;
  await scene.agent("bad", { methods: { work: () => Promise.reject(new Error("no disk")) } });
  for (const name of ["good", "idle"]) await scene.agent(name, { methods: { work: () => null } });
  for (let n = 0; n < 16; n += 1) {
    await world.drive((await work.delay(n % 2 ? "good" : "bad")).settle());
  }
  await scene.pass(11_000);
  const advised = async () => {
    const findings = await world.drive(diagnose(app.store, world.clock));
    const fixes = findings.flatMap(({ fix }) => (fix && "agent" in fix ? fix : []));
    return [...new Set(fixes.map(({ action, agent }) => `${action} ${agent}`))];
  };
  expect(await advised()).toEqual(["drainAgent bad"]);

  for (const name of ["bad", "good", "idle"]) await world.drive(app.agents.drain(name));
  await work.delay("bad", { id: "stuck" });
  await scene.pass(31_000);
  expect(await advised()).toEqual([]);
  expect((await scene.why("stuck"))?.command).toBe("etask agents get bad");
  await work.delay("idle");
  await scene.pass(1_000);
  expect(await advised()).toEqual(["resumeAgent idle"]);
});

test("findings: a drained node is not said to have tasks that wait", async () => {
  await using scene = await open([rpcTask<string>(ROUTE)]);
  const { world, app } = scene;
  await scene.agent("idle", { methods: { work: () => null } });
  await world.drive(app.agents.drain("idle"));
  const findings = await world.drive(diagnose(app.store, world.clock));
  expect(findings.find(({ code }) => code === "nodes-drained")?.message).toBe(
    "these nodes are drained, so they take no new calls: idle",
  );
});

test("findings: the list of nodes marks the one on which attempts fail", async () => {
  const work = rpcTask<string>(ROUTE);
  await using scene = await open([work]);
  await scene.agent("good", { methods: { work: () => null } });
  await scene.agent("bad", { methods: { work: () => Promise.reject(new Error("no disk")) } });
  for (let n = 0; n < 16; n += 1) {
    await scene.world.drive((await work.delay(n % 2 ? "good" : "bad")).settle());
  }
  await scene.pass(11_000);

  const visitor = { rights: new Set(["read" as const]), user: undefined };
  const request = { name: "nodes", view: NODES, query: new URLSearchParams(), visitor };
  const viewer = new ViewCache(scene.app, scene.world.clock, undefined);
  const list: NodeList = JSON.parse((await scene.world.drive(viewer.read(request))).text);
  expect(list.groups[0]?.rows).toMatchObject([
    { name: "bad", status: "failing", failing: { name: "work", failed: 8, attempts: 8 } },
    { name: "good", status: "idle" },
  ]);
});

test("findings: a program that did not start has its node, too", async () => {
  const work = rpcTask<string>(ROUTE);
  await using scene = await open([work]);
  await scene.agent("n1");
  const handle = await work.delay("n1");
  (await scene.fleet.begun(1)).end.reject(new CommandNotFoundError("a.sh does not exist."));

  expect(await scene.world.drive(handle.settle())).toMatchObject({ error: { node: "n1" } });
});

test("findings: a call that was postponed once is not blamed on a dead node", async () => {
  const work = rpcTask<string>({ ...ROUTE, beforeCall: () => snooze("1h", "the night") });
  await using scene = await open([work]);
  await scene.agent("n1");
  await scene.world.drive((await scene.agent("n2")).stop());
  await work.delay("n1");
  await scene.pass(31_000);

  expect((await scene.alerts()).map(({ code }) => code)).not.toContain("calls-held-back");
});

test("findings: a node that workers avoid is marked, although every task succeeds", async () => {
  const retry = { attempts: 5, backoff: "immediate" } as const;
  const work = rpcTask({ ...ROUTE, agent: { labels: {} }, retry });
  await using scene = await open([work]);
  const missing = () => Promise.reject(markNotStarted(new CommandNotFoundError("No a.sh.")));
  await scene.agent("bad", { methods: { work: missing }, callsMax: 1 });
  await scene.agent("good", { methods: { work: () => scene.world.clock.sleep(100) }, callsMax: 1 });
  const handles = await Promise.all(Array.from({ length: 12 }, () => work.delay()));
  await scene.world.drive(Promise.all(handles.map((handle) => handle.result())));
  await scene.pass(11_000);

  expect(await scene.alerts()).toMatchObject([
    { code: "failures-on-node", message: expect.stringMatching(/bad.*COMMAND_NOT_FOUND/) },
  ]);
  const node = await scene.world.drive(scene.app.agents.get("bad"));
  expect(node.failing).toMatchObject({ name: "work" });
  expect((await scene.world.drive(countNodes(scene.app.store))).nodes?.failing).toBe(1);
});

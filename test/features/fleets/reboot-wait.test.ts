/** `endsAgent` closes the node, and waits for its other calls. */
import { expect, test } from "vitest";
import { stateText } from "../../../src/cli/node-text.ts";
import { type AgentCall, type EndsAgentOptions, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { listRestarts } from "../../../src/task/read/live-agents.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet, withNarrowRole } from "./virtual-fleet.ts";

const MINUTE = 60_000;

/** A node whose methods ignore their signals, and end only when the test says so. */
async function openNode({ records = true } = {}) {
  const world = createWorld();
  const fleet = createFleet(world);
  const retry = { attempts: 2, delay: "1s" } as const;
  const format = rpcTask({ name: "format", agent: "a", method: "format" });
  const reboot = rpcTask<EndsAgentOptions>({ name: "reboot", agent: "a", method: "reboot" });
  const upgrade = rpcTask({ name: "upgrade", agent: "a", method: "upgrade" });
  const { app } = await fleet.startWorker([format, reboot, upgrade]);
  const ends = new Map<string, (result?: unknown) => void>();
  const calls = new Map<string, AgentCall>();
  /** The tasks to which `endsAgent` has returned, and how many announcements were stored then. */
  const rebooted: [task: string, announced: number][] = [];
  const announced = async () => (await listRestarts(app.store, "a")).size;
  const work = (_: unknown, call: AgentCall) =>
    new Promise((end) => {
      calls.set(call.task, call);
      ends.set(call.task, end);
    });
  const endAgent = async (options: EndsAgentOptions, call: AgentCall) => {
    calls.set(call.task, call);
    await call.endsAgent(options);
    rebooted.push([call.task, await announced()]);
  };
  const methods = {
    format: work,
    reboot: endAgent,
    upgrade: (input: unknown, call: AgentCall) => work(input, call).then(() => endAgent({}, call)),
  };
  const open = () => (records ? world.storage.open() : withNarrowRole(world.storage.open()));
  const startAgent = () => fleet.startAgent("a", open(), { methods });
  const begin = async (name: string, id: string, input?: unknown, options = {}) => {
    await world.drive(app.tasks.enqueue(name, input, { id, ...options }));
    await world.until(() => calls.has(id));
  };
  return {
    world,
    app,
    calls,
    rebooted,
    retry,
    begin,
    startAgent,
    agent: await startAgent(),
    end: (id: string) => ends.get(id)?.(`${id} is done`),
    pass: (ms: number) => world.drive(world.clock.sleep(ms)),
    announced: () => world.drive(announced()),
    settle: (id: string) => world.drive(app.tasks.handle(id).settle()),
    why: async (id: string) => (await world.drive(app.tasks.why(id))).reasons.map((it) => it.text),
    [Symbol.asyncDispose]: async () => {
      for (const end of ends.values()) end();
      await fleet.stopAgents();
      await world[Symbol.asyncDispose]();
    },
  };
}

test.each([true, false])("a reboot waits for a format (recorded: %s)", async (records) => {
  await using node = await openNode({ records });
  await node.begin("format", "f1");
  await node.begin("reboot", "r1", { within: "15m" });
  await node.world.drive(node.app.tasks.enqueue("format", undefined, { id: "f2" }));
  await node.pass(14 * MINUTE);
  expect([node.rebooted, await node.announced(), node.calls.has("f2")]).toEqual([[], 0, false]);
  const waits = "Its method waits for format (task f1) before it stops agent a";
  expect(await node.why("r1")).toContain(waits);
  expect((await node.why("f1")).join()).not.toContain("waits for");
  expect((await node.why("f2")).join()).toContain("is closed for a reboot");
  const closed = await node.world.drive(node.app.agents.get("a"));
  expect(stateText(closed, 0)).toBe("closed for a reboot");
  const statuses = Object.fromEntries(closed.calls.map(({ id, status }) => [id, status]));
  expect(statuses).toEqual({ f1: "running", r1: "waiting" });
  const { lines } = await node.world.drive(node.app.tasks.log("r1"));
  expect(lines).toMatchObject([{ text: expect.stringContaining("waiting for format (task f1)") }]);

  node.end("f1");
  await node.world.until(() => node.rebooted.length > 0);
  expect(await node.why("r1")).not.toContain(waits);
  await node.world.drive(node.agent.stop());
  // The countdown has begun after the wait, so this is in time.
  await node.pass(14 * MINUTE);
  await node.startAgent();
  expect(await node.settle("f1")).toMatchObject({ state: "succeeded", result: "f1 is done" });
  expect(await node.settle("r1")).toMatchObject({ state: "succeeded" });
  await node.world.until(() => node.calls.has("f2"));
});

test("after `within`, it throws, names the calls, and opens the node again", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("reboot", "r1", { within: "2m" });
  const start = node.world.clock.now();
  await node.begin("format", "f2");
  expect(node.world.clock.now() - start).toBeGreaterThan(2 * MINUTE - 1_000);
  expect(node.world.clock.now() - start).toBeLessThan(2 * MINUTE + 5_000);
  expect((await node.world.drive(node.app.agents.get("a"))).state).toBe("open");
  const message = expect.stringMatching(/still runs format \(task f1\)\..*interrupt: true/);
  expect(await node.settle("r1")).toMatchObject({ error: { code: "AGENT_IN_USE", message } });
  expect([node.rebooted, await node.announced()]).toEqual([[], 0]);
});

test("a retry of the reboot waits again", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("reboot", "r1", { within: "2m" }, { retry: node.retry });
  await node.pass(3 * MINUTE);
  node.end("f1");
  await node.world.until(() => node.rebooted.length > 0);
  expect(node.calls.get("r1")?.attempt).toBe(2);
});

test.each(["running", "cancelled"])(
  "it does not wait past the task's expiry for a %s call, and is not retried later",
  async (state) => {
    await using node = await openNode();
    await node.begin("format", "f1");
    if (state === "cancelled") await node.world.drive(node.app.tasks.handle("f1").cancel());
    await node.begin("reboot", "r1", {}, { expiresIn: "5s", retry: node.retry });
    await node.pass(6_000);
    node.end("f1");
    const message = expect.stringContaining("expired while it waited for format (task f1)");
    expect(await node.settle("r1")).toMatchObject({ error: { code: "AGENT_IN_USE", message } });
    expect([node.rebooted, node.calls.get("r1")?.attempt]).toEqual([[], 1]);
  },
);

test("a reboot with an expiry that gives up is not retried, since that could be too late", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("reboot", "r1", { within: "2s" }, { expiresIn: "5s", retry: node.retry });
  await node.pass(8_000);
  node.end("f1");
  expect(await node.settle("r1")).toMatchObject({ error: { code: "AGENT_IN_USE" } });
  expect(node.rebooted).toEqual([]);
});

test.each(["before", "during"])("a call that is cancelled %s the wait gets 10 s", async (when) => {
  await using node = await openNode();
  const cancel = () => node.world.drive(node.app.tasks.handle("f1").cancel());
  await node.begin("format", "f1");
  if (when === "before") await cancel();
  await node.begin("reboot", "r1", {});
  if (when === "during") await node.pass(MINUTE).then(cancel);
  await node.pass(9_000);
  expect(node.rebooted).toEqual([]);
  await node.pass(2_000);
  expect(node.rebooted).toEqual([["r1", 1]]);
});

test("waiting reboots all go on, and none before all are announced", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("upgrade", "u1");
  await node.begin("reboot", "r1", {});
  await node.pass(1_000);
  expect((await node.why("r1")).join()).toContain("format (task f1), upgrade (task u1) before");
  node.end("u1");
  await node.pass(MINUTE);
  expect(node.rebooted).toEqual([]);
  expect((await node.why("r1")).join()).toContain("waits for format (task f1) before");
  node.end("f1");
  await node.world.until(() => node.rebooted.length === 2);
  expect(Object.fromEntries(node.rebooted)).toEqual({ r1: 2, u1: 2 });
});

test("reboots that came at different times wait equally long for a cancelled call", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("upgrade", "u1");
  await node.world.drive(node.app.tasks.handle("f1").cancel());
  await node.begin("reboot", "r1", {});
  await node.pass(6_000);
  node.end("u1");
  await node.world.until(() => node.rebooted.length === 2);
  expect(Object.fromEntries(node.rebooted)).toEqual({ r1: 2, u1: 2 });
});

test("`interrupt: true` skips the wait", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("reboot", "r1", { interrupt: true });
  await node.pass(100);
  expect([node.rebooted, node.calls.get("f1")?.signal.aborted]).toEqual([[["r1", 1]], false]);
});

test("`interrupt` must be a boolean", async () => {
  await using node = await openNode();
  await node.begin("reboot", "r1", { interrupt: "no" });
  const message = expect.stringContaining("endsAgent.interrupt must be true or false");
  expect(await node.settle("r1")).toMatchObject({ error: { code: "INVALID_OPTIONS", message } });
});

test("a cancel ends the wait, and opens the node again", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("reboot", "r1", {});
  await node.world.drive(node.app.tasks.handle("r1").cancel());
  const start = node.world.clock.now();
  await node.begin("format", "f2");
  expect(node.world.clock.now() - start).toBeLessThan(5_000);
  expect(await node.settle("r1")).toMatchObject({ state: "cancelled" });
  expect([node.rebooted, await node.announced()]).toEqual([[], 0]);
});

test("an agent that stops during the wait has not rebooted, so the method runs again", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("reboot", "r1", {});
  const stopped = node.agent.stop();
  await node.pass(1_000);
  node.end("f1");
  await node.world.drive(stopped);
  expect(node.rebooted).toEqual([]);
  await node.startAgent();
  await node.world.until(() => node.rebooted.length > 0);
});

test("a method that ends without awaiting endsAgent leaves the node open", async () => {
  await using node = await openNode();
  await node.begin("format", "f1");
  await node.begin("format", "f2");
  void node.calls.get("f2")?.endsAgent();
  node.end("f2");
  await node.settle("f2");
  node.end("f1");
  await node.begin("format", "f3");
  expect(await node.announced()).toBe(0);
});

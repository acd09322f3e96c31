import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type AgentOptions, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { readAcceptance } from "../../../src/task/nodes/acceptances.ts";
import { listNodePermits } from "../../../src/task/nodes/node-permits.ts";
import { readRestart } from "../../../src/task/read/live-agents.ts";
import { diagnose } from "../../support/diagnose.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

type Input = { node: string; deaf?: boolean };
const go = defineSignal("go");
const SLOW = { timeout: HANG_MS };

/** Two nodes and a worker. Each fleet has its own definitions, so that tests can overlap. */
async function openFleet(ofNodeA: Partial<AgentOptions> = {}) {
  const route = { method: "work", agent: ({ node }: Input) => node };
  const reboot = rpcTask<Input>({
    name: "reboot",
    ...route,
    limit: { running: 1 },
    retry: { attempts: 3 },
  });
  const once = rpcTask<Input>({ name: "once", ...route, atMostOnce: true });
  const renew = defineTask({ name: "renew", run: (input: Input, ctx) => ctx.run(once, input) });
  const rack = defineTask({
    name: "rack",
    limit: { key: () => "r1", unfinished: 1 },
    run: (input: Input, ctx) => ctx.run(renew, input),
  });
  const rollout = defineTask({
    name: "rollout",
    run: async (_input: Input, ctx) => void (await ctx.map(reboot, [{ node: "a" }, { node: "b" }])),
  });
  /** Gives its node up, and restarts for a signal with another key. */
  const moving = defineTask({
    name: "moving",
    limit: { key: ({ node }: Input) => (node === "c" ? "r2" : "r1"), unfinished: 1 },
    run: async (input: Input, ctx): Promise<void> => {
      if (input.node === "a") await ctx.waitFor(go, { timeout: 1 });
      if (input.node !== "c") await ctx.run(once, input).catch(() => {});
      const move = () => moving.signalOrStart({ node: "c" }, go, undefined, { id: "a" });
      if (input.node === "a") await ctx.step("move", async () => void (await move()));
    },
  });
  const tasks = { reboot, once, renew, rack, rollout, moving };
  const cluster = await openCluster(Object.values(tasks));
  const { app } = cluster;
  const [a] = await Promise.all([cluster.startAgent("a", ofNodeA), cluster.startAgent("b")]);
  return {
    ...cluster,
    worker: await cluster.startWorker(),
    start: (name: keyof typeof tasks, node: string) =>
      tasks[name].delay({ node, deaf: true }, { id: node }),
    reaches: (id: string, state: string) =>
      until(async () => (await app.tasks.get(id))?.state === state),
    nodesCalled: () => cluster.works.map(({ node }) => node),
    holds: (overdue: boolean) =>
      until(async () => (await listNodePermits(app.store, "a"))[0]?.overdue === overdue),
    /** Makes the first call a reboot. */
    goDown: async (within: "1s" | "1h") => {
      const { call, end } = await cluster.begun(1);
      await call.endsAgent({ within });
      end.resolve("rebooted");
      await until(async () => {
        const entry = await app.store.get(`restart/a/${call.task}`);
        return entry && Buffer.from(entry.value).includes("rebooted");
      });
      await a.stop();
    },
  };
}

test.concurrent(
  "a restart with another key leaves the old permit with the node",
  SLOW,
  async () => {
    await using fleet = await openFleet();
    await fleet.start("moving", "a");
    await fleet.goDown("1s");
    await fleet.start("moving", "b");
    await fleet.reaches("a", "succeeded");
    expect(await fleet.app.tasks.get("a")).toMatchObject({ input: { node: "c" } });
    expect((await fleet.reason("b", "limit")).text).toContain("etask agents get a");
    expect(fleet.nodesCalled()).toEqual(["a"]);
  },
);

for (const name of ["reboot", "rack"] as const) {
  test.concurrent(`${name}: a dead node keeps the permit until it is forgotten`, SLOW, async () => {
    await using fleet = await openFleet();
    const { app } = fleet;
    await fleet.start(name, "a");
    await fleet.goDown("1s");
    await fleet.start(name, "b");
    await fleet.reaches("a", "failed");
    await app.tasks.resolve("a", { result: null });
    await app.tasks.remove("a");
    const permit = { node: "a", limit: name, task: "a", overdue: true };
    expect((await app.limits.get(name)).nodes).toMatchObject([permit]);
    expect((await app.agents.get("a")).permits).toMatchObject([{ limit: name, heldBy: "node" }]);
    const ways = /Start its agent again.*etask agents get a/;
    expect((await fleet.reason("b", "limit")).text).toMatch(ways);
    const finding = { level: "error", advice: expect.stringMatching(ways) };
    expect(await diagnose(app.store, systemClock)).toContainEqual(expect.objectContaining(finding));
    expect(fleet.nodesCalled()).toEqual(["a"]);
    await app.agents.forget("a");
    expect(await fleet.keys("held/")).toEqual([]);
    expect((await fleet.begun(2)).node).toBe("b");
  });

  test.concurrent(`${name}: a retry inherits the permit and the late reboot`, SLOW, async () => {
    await using fleet = await openFleet();
    await fleet.start(name, "a");
    await fleet.goDown("1s");
    await fleet.start(name, "b");
    await fleet.reaches("a", "failed");
    await fleet.app.tasks.retry("a");
    await until(async () => (await fleet.keys("call/a/")).length > 0);
    expect(fleet.nodesCalled()).toEqual(["a"]);
    await fleet.startAgent("a");
    expect((await fleet.begun(2)).node).toBe("b");
    expect(await fleet.app.tasks.get("a")).toMatchObject({
      state: "succeeded",
      result: "rebooted",
    });
  });

  test.concurrent(`${name}: a cancelled reboot counts until the node is back`, SLOW, async () => {
    await using fleet = await openFleet();
    await fleet.start(name, "a");
    await fleet.goDown("1h");
    await fleet.start(name, "b");
    await fleet.app.tasks.cancel("a");
    const id = fleet.works[0]?.call.task as string;
    await fleet.reaches(id, "cancelled");
    await fleet.worker.kill();
    await fleet.startWorker();
    await fleet.holds(false);
    expect(fleet.nodesCalled()).toEqual(["a"]);
    await fleet.startAgent("a");
    expect((await fleet.begun(2)).node).toBe("b");
    await until(async () => (await fleet.app.tasks.get(id))?.lateResult?.result === "rebooted");
  });
}

test.concurrent("a reboot that gets late without a worker keeps its permit", SLOW, async () => {
  await using fleet = await openFleet();
  await fleet.start("reboot", "a");
  await fleet.begun(1);
  await fleet.worker.kill();
  await fleet.goDown("1s");
  await fleet.start("reboot", "b");
  await until(async () =>
    Buffer.from((await fleet.app.store.get("accepted/a/a"))?.value ?? []).includes("NOT_BACK"),
  );
  await fleet.startWorker();
  await fleet.reaches("a", "failed");
  await fleet.holds(true);
  expect(fleet.nodesCalled()).toEqual(["a"]);
});

test.concurrent("forget fails a running reboot without another attempt", SLOW, async () => {
  await using fleet = await openFleet();
  await fleet.start("reboot", "a");
  await fleet.goDown("1h");
  await fleet.start("reboot", "b");
  await fleet.app.agents.forget("a");
  expect((await fleet.begun(2)).node).toBe("b");
  expect(await fleet.app.tasks.get("a")).toMatchObject({
    state: "failed",
    error: { code: "AGENT_NOT_BACK" },
  });
});

test.concurrent.each([false, true])(
  "forget frees an inherited permit; keepTasks: %s",
  SLOW,
  async (keepTasks) => {
    await using fleet = await openFleet();
    await fleet.start("reboot", "a");
    await fleet.goDown("1s");
    await fleet.reaches("a", "failed");
    await fleet.app.tasks.retry("a");
    await fleet.reaches("a", "scheduled");
    expect(await fleet.app.agents.forget("a", { keepTasks })).toMatchObject({ ids: ["a"] });
    expect(await fleet.keys("held/")).toEqual([]);
  },
);

test.concurrent("a retry for another node inherits nothing", SLOW, async () => {
  await using fleet = await openFleet();
  await fleet.start("reboot", "a");
  await fleet.goDown("1s");
  await fleet.reaches("a", "failed");
  await fleet.app.tasks.retry("a", { input: { node: "b" } });
  expect((await fleet.reason("a", "limit")).text).toContain("etask agents get a");
  expect(fleet.nodesCalled()).toEqual(["a"]);
});

test.concurrent("a failure that stops a map gives no sibling its permit", SLOW, async () => {
  await using fleet = await openFleet();
  await fleet.start("rollout", "a");
  (await fleet.begun(1)).end.reject(Object.assign(new Error("inhibited"), { final: true }));
  await fleet.reaches("a", "failed");
  await until(async () => (await fleet.keys("permit/")).length === 0);
  expect(fleet.nodesCalled()).toEqual(["a"]);
});

test.concurrent.each([-7_200_000, 7_200_000])(
  "within holds if the node's clock is %d ms off",
  SLOW,
  async (ms) => {
    const clock = Object.assign(Object.create(systemClock), { now: () => systemClock.now() + ms });
    await using fleet = await openFleet({ clock });
    await fleet.start("reboot", "a");
    const before = systemClock.now();
    await fleet.goDown("1h");
    const read = () => readRestart(fleet.app.store, "a", "a");
    await until(async () => (await read())?.withinMs === undefined);
    expect(Math.abs(Number((await read())?.by) - before - 3_600_000)).toBeLessThan(SLOW.timeout);
    await fleet.startAgent("a");
    expect(await fleet.app.tasks.handle("a").result(WAIT)).toBe("rebooted");
  },
);

/** A workflow that is cancelled while its method goes on. */
async function cancelInMidCall(fleet: Awaited<ReturnType<typeof openFleet>>) {
  await fleet.start("renew", "a");
  const { call, end } = await fleet.begun(1);
  await fleet.app.tasks.cancel("a");
  await fleet.reaches(call.task, "cancelled");
  const isMoved = async () => (await fleet.app.tasks.get(call.task))?.lateResult;
  return { finish: () => end.resolve("formatted"), isMoved };
}

test.concurrent.each(["runs", "has just returned", "is long over"])(
  "a retry takes the result of a call that %s",
  SLOW,
  async (when) => {
    await using fleet = await openFleet();
    const { finish, isMoved } = await cancelInMidCall(fleet);
    if (when !== "runs") finish();
    if (when === "is long over") await until(isMoved);
    const plan = await fleet.app.tasks.retry("a", { dryRun: true });
    expect(plan).toMatchObject({ lateResults: [{ task: "a/once" }] });
    // Until its result is stored, the call may leave none.
    expect(plan.warnings).toHaveLength(plan.lateResults?.[0]?.pending ? 1 : 0);
    await fleet.app.tasks.retry("a", { force: true });
    if (when === "runs") await until(async () => (await fleet.keys("call/")).length > 0);
    finish();
    expect(await fleet.app.tasks.handle("a").result(WAIT)).toBe("formatted");
    expect(fleet.nodesCalled()).toEqual(["a"]);
    expect(await isMoved()).toBeUndefined();
  },
);

test.concurrent.each([{ from: "once" }, { input: { node: "a" } }])(
  "a retry with %j calls the method again",
  SLOW,
  async (options) => {
    await using fleet = await openFleet();
    const { finish, isMoved } = await cancelInMidCall(fleet);
    finish();
    await until(isMoved);
    expect(await fleet.app.tasks.retry("a", { ...options, dryRun: true })).not.toHaveProperty(
      "lateResults",
    );
    await fleet.app.tasks.retry("a", { ...options, force: true });
    (await fleet.begun(2)).end.resolve("again");
    expect(await fleet.app.tasks.handle("a").result(WAIT)).toBe("again");
  },
);

test.concurrent.each(["retry", "edit"])(
  "a task that a %s has moved to another node inherits nothing in later retries",
  SLOW,
  async (how) => {
    await using fleet = await openFleet();
    const { tasks } = fleet.app;
    await fleet.start("reboot", "a");
    await fleet.goDown("1s");
    await fleet.reaches("a", "failed");
    const input = { node: "b" };
    await tasks.retry("a", how === "retry" ? { input } : { in: "1h" });
    if (how === "edit") await tasks.edit("a", { input });
    await tasks.cancel("a");
    await tasks.retry("a", { in: 0 });
    expect((await fleet.reason("a", "limit")).text).toContain("Node a holds the permit");
    expect(fleet.nodesCalled()).toEqual(["a"]);
  },
);

test.concurrent(
  "a reboot that is cancelled while it waits for a slot has a late result",
  SLOW,
  async () => {
    await using fleet = await openFleet();
    const { tasks, store } = fleet.app;
    await fleet.worker.stop();
    await fleet.startWorker({ concurrency: 1 });
    await fleet.start("once", "a");
    await fleet.goDown("1h");
    await fleet.start("once", "b");
    await fleet.begun(2);
    await fleet.startAgent("a");
    await until(async () => (await readAcceptance(store, { agent: "a", id: "a" }))?.record.end);
    await tasks.cancel("a", { grace: 0 });
    await fleet.reaches("a", "cancelled");
    await until(async () => (await tasks.get("a"))?.lateResult);
    expect((await tasks.get("a"))?.lateResult).toMatchObject({ result: "rebooted" });
  },
);

test.concurrent("resolving a task that has timed out warns while its call runs", SLOW, async () => {
  await using fleet = await openFleet();
  const input = { node: "a", deaf: true };
  const task = await fleet.app.tasks.enqueue("once", input, { id: "a", timeout: "5s" });
  await fleet.begun(1);
  await task.settle(WAIT);
  const { warnings } = await fleet.app.tasks.resolve("a", { result: null, force: true });
  expect(warnings).toEqual([expect.stringContaining("The call of a still runs at node a")]);
});

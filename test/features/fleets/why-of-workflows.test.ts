/** `why` of a workflow gives the reason of the step that it waits for. */
import { expect, test } from "vitest";
import { whyOf } from "../../../src/broker/why/why.ts";
import { defineSignal, defineTask, snooze, type TaskContext } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { withoutPayloads } from "../../../src/task/read/without-payloads.ts";
import { holdStore } from "../../support/held-store.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const work = rpcTask<string>({ name: "work", agent: (node) => node, method: "work" });
const renew = defineTask({ name: "renew", run: (node: string, ctx) => ctx.run(work, node) });
const unserved = defineTask({ name: "unserved", queue: "other", run: (_: number) => {} });
const poll = defineTask({ name: "poll", run: (_: number) => snooze("1h", "the supplier") });
const go = defineSignal("go");

const ASLEEP_MS = 10_000;
const REBOOT = "its method stopped agent n2, which must be back within";

/** Starts the workflow `w` on a fleet of these nodes. */
async function start(world: World, nodes: string[], run: (ctx: TaskContext) => Promise<unknown>) {
  const fleet = createFleet(world);
  const flow = defineTask({ name: "flow", run: (_: number, ctx) => run(ctx) });
  const tasks = [work, renew, unserved, poll, item, nest, flow];
  for (const node of nodes) await fleet.startAgent(node, world.storage.open());
  const { app } = await fleet.startWorker(tasks);
  const held = holdStore(TroubledStore);
  const reader = await world.app([], { decorate: held.decorate, beat: false });
  await app.tasks.enqueue("flow", 0, { id: "w" });
  return {
    app,
    fleet,
    store: held.store,
    why: async () => (await reader.tasks.why("w")).reasons[0],
    pass: (ms: number) => world.drive(world.clock.sleep(ms)),
    reboot: async (node: string) => {
      await world.until(() => fleet.works.some((each) => each.node === node));
      const { call } = fleet.works.find((each) => each.node === node) ?? {};
      await world.drive(Promise.resolve(call?.endsAgent({ within: "15m" })));
    },
    [Symbol.asyncDispose]: fleet.stopAgents,
  };
}

/** Ends at once, unless it is given a node. */
const item = defineTask({
  name: "item",
  run: (node: string, ctx) => (node ? ctx.run(work, node) : undefined),
});

const nest = defineTask({
  name: "nest",
  run: async (depth: number, ctx): Promise<unknown> =>
    depth === 0 ? ctx.run(poll, 0) : ctx.run(nest, depth - 1),
});

test("why: a workflow names its rebooting node, in memory and asleep", async () => {
  await using world = createWorld();
  await using scene = await start(world, ["n2"], (ctx) => ctx.run(renew, "n2"));
  await scene.reboot("n2");
  await scene.pass(2_000);
  for (const state of ["running", "scheduled"]) {
    expect((await scene.app.tasks.get("w"))?.state).toBe(state);
    expect(await scene.why()).toMatchObject({
      code: "steps",
      text: expect.stringContaining(`step renew, which is waiting for step work: ${REBOOT}`),
      remedy: "etask agents get n2",
    });
    await scene.pass(ASLEEP_MS);
  }
});

test("why: a reader without payloads learns neither a step's node nor its snooze", async () => {
  await using world = createWorld();
  await using scene = await start(world, ["n2"], (ctx) =>
    ctx.all([ctx.run(renew, "n2"), ctx.run(poll, 0)]),
  );
  await scene.reboot("n2");
  await scene.pass(ASLEEP_MS);
  const why = JSON.stringify(await whyOf(world.store, world.clock, "w", withoutPayloads));
  expect(why).toMatch(/its method stopped its agent.*its handler postponed it/);
  expect(why).not.toMatch(/n2|supplier/);
});

test("why: of parallel steps, the reboot comes first, whichever wakes the workflow", async () => {
  await using world = createWorld();
  const nodes = ["n1", "n2", "n3"];
  await using scene = await start(world, nodes, (ctx) =>
    ctx.all(nodes.map((node) => ctx.run(work, node, { as: node }))),
  );
  await scene.reboot("n2");
  await scene.pass(ASLEEP_MS);
  expect((await scene.app.tasks.get("w"))?.waitsFor).not.toBe("n2");
  const { headline, details = [] } = await scene.why();
  expect(headline).toContain(`is waiting for step n2: ${REBOOT}`);
  expect(details.toSorted()).toEqual([
    expect.stringMatching(/^Step w\/n1: its method has been running on agent n1/),
    expect.stringMatching(/^Step w\/n3: its method has been running on agent n3/),
  ]);
});

test("why: a map names the one task that reboots, or whose node is off", async () => {
  await using world = createWorld();
  const nodes = ["a", "b", "c", "n2", "d", "e"];
  await using scene = await start(world, nodes, (ctx) => ctx.map(renew, nodes));
  await scene.reboot("n2");
  await scene.pass(ASLEEP_MS);
  const { text, details } = await scene.why();
  expect(text).toContain(`step renew.00003, which is waiting for step work: ${REBOOT}`);
  expect(details).toBeUndefined();

  await using other = createWorld();
  await using off = await start(other, ["a"], (ctx) => ctx.map(renew, [..."aaaxaa"]));
  await off.pass(ASLEEP_MS);
  expect((await off.why()).text).toMatch(/step renew\.00003, .* agent x, which is offline/);
});

test("why: a step that cannot start comes before one that runs or snoozes", async () => {
  await using world = createWorld();
  await using scene = await start(world, ["n1"], async (ctx) => {
    await ctx.all([ctx.run(unserved, 0), ctx.run(poll, 0), ctx.run(work, "n1", { as: "wipe" })]);
  });
  await scene.app.queues.pause("other");
  await scene.pass(ASLEEP_MS);
  const { text, remedy } = await scene.why();
  // Both reasons of the first step are passed on.
  expect(text).toMatch(
    /step unserved: queue other was paused .*\. Step w\/poll: .*\. Step w\/wipe/,
  );
  expect(text).toMatch(/No live worker .*other/);
  expect(remedy).toBe("etask queues resume other");
});

test("why: a workflow that also waits for a signal keeps that remedy", async () => {
  await using world = createWorld();
  await using scene = await start(world, [], (ctx) => ctx.all([ctx.run(poll, 0), ctx.waitFor(go)]));
  await scene.pass(ASLEEP_MS);
  expect(await scene.why()).toMatchObject({
    text: expect.stringMatching(/signal go\. Step w\/poll: its handler postponed .* the supplier$/),
    remedy: expect.stringMatching(/^etask tasks signal w go/),
  });
});

test.each([
  [8, /the supplier$/],
  [30, /it resumes on the end of w(\/nest)+, which is scheduled$/],
])("why: %i nested workflows are followed up to a bound", async (depth, end) => {
  await using world = createWorld();
  await using scene = await start(world, [], (ctx) => ctx.run(nest, depth));
  await scene.pass(ASLEEP_MS);
  scene.store.reads.length = 0;
  expect((await scene.why()).text).toMatch(end);
  expect(scene.store.reads.length).toBeLessThan(170);
});

test("why: skips the ended tasks of a large map", { tags: "long" }, async () => {
  await using world = createWorld();
  const inputs = Array.from({ length: 6_000 }, (_, index) => (index === 5_000 ? "x" : ""));
  await using scene = await start(world, [], (ctx) => ctx.map(item, inputs));
  await scene.pass(60_000);
  scene.store.entriesRead = 0;
  expect((await scene.why()).text).toMatch(/step item\.05000, .* agent x, which is offline/);
  expect(scene.store.entriesRead).toBeLessThan(4_500);
});

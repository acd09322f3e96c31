/** Rule 17: an operator accepts the present code for a paused workflow. */
import { expect, test } from "vitest";
import { defineTask, FinalError } from "../../../src/index.ts";
import { del } from "../../../src/store/part.ts";
import { stepKey } from "../../../src/task/keys/step-keys.ts";
import { HISTORY_NOTES_KEY } from "../../../src/task/steps/step-record.ts";
import { createWorld } from "../../support/world.ts";
import { type Code, deployed, inOrder } from "./deployed.ts";

const charge: Code = (kit) => kit.undoable("charge");
const minute: Code = ({ ctx }) => ctx.sleep("minute", "1m");
const guarded: Code = (kit) => (kit.ctx.since("bank") ? kit.step("pay") : charge(kit));
const ORDER = inOrder("load", charge, "wait", "ship");
const RENAMED = inOrder("fetch", charge, "wait", minute, "ship");
const ACCEPT = { acceptCode: true } as const;
const SHOWN = { requested: "fetch", recorded: "load", undosAtRisk: ["charge"] };

async function paused(code: Code, first = ORDER) {
  const order = await deployed(first);
  const { world, handle } = order;
  order.done.length = 0;
  order.deploy(code);
  await order.wake();
  return {
    ...order,
    plan: () => world.drive(handle.retry({ ...ACCEPT, dryRun: true })),
    async accept() {
      await world.drive(handle.retry(ACCEPT));
      await world.clock.advance("10s");
    },
  };
}

test.each<[string, Code, string[]]>([
  ["a renamed step", RENAMED, ["fetch", "ship"]],
  ["an added child", inOrder((kit) => kit.child("audit"), ORDER), ["audit", "ship"]],
  ["an added sleep", inOrder(minute, ORDER), ["ship"]],
  ["a replaced wait", inOrder("load", charge, minute, "ship"), ["ship"]],
  ["an early return", inOrder("load"), []],
  ["another ending", inOrder("give up"), ["give up"]],
  ["a change before a guard", inOrder("fetch", guarded, "wait"), ["fetch"]],
])("accept code: a workflow goes on after %s, and keeps its results", async (_, code, work) => {
  await using order = await paused(code);
  await order.accept();
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(order.done).toEqual(work);
});

test("accept code: why advises its plan, and neither that nor a plain retry accepts", async () => {
  await using order = await paused(RENAMED);
  expect((await order.why())?.command).toMatch(/^etask tasks get /);
  expect((await order.handle.state())?.error?.message).toMatch(/Date\.now.*ctx\.now/);
  expect(await order.plan()).toMatchObject({ reruns: [], divergence: SHOWN });
  await order.world.drive(order.handle.retry());
  await order.world.clock.advance("10s");
  expect(order.done).toEqual([]);
});

test.each<[string, Code, object]>([
  ["renamed step", inOrder("fetch", "pay", "wait"), { requested: "pay", recorded: "charge" }],
  ["early return", inOrder("fetch", charge), { recorded: "packed" }],
])("accept code: it does not cover a further %s", async (_, code, divergence) => {
  await using order = await paused(code);
  await order.accept();
  expect(await order.plan()).toMatchObject({ divergence });
  const stale = order.handle.retry({ ...ACCEPT, ifDivergence: SHOWN });
  await expect(order.world.drive(stale)).rejects.toMatchObject({ code: "CHANGED_SINCE" });
  expect(order.done).toEqual(["fetch"]);
});

test("accept code: a step that the accepted code requests is protected again", async () => {
  await using order = await paused(
    inOrder("audit", charge, "wait", minute),
    inOrder(charge, "wait"),
  );
  await order.accept();
  order.deploy(inOrder("audit", "pay"));
  await order.world.clock.advance("1m");
  expect(await order.plan()).toMatchObject({ divergence: { recorded: "charge" } });
});

test("accept code: a second acceptance does not revive the first", async () => {
  await using order = await paused(inOrder("load", "audit", charge, "wait", minute));
  await order.accept();
  order.deploy(inOrder("fetch", "audit", "pay", "wait"));
  await order.world.clock.advance("1m");
  await order.accept();
  expect(await order.plan()).toMatchObject({ divergence: { recorded: "charge" } });
});

test("accept code: a requested step is protected again after a failure", async () => {
  const bug = () => Promise.reject(new FinalError("Bug."));
  await using order = await deployed(inOrder("charge", minute));
  const { world, handle } = order;
  order.deploy(inOrder("audit", "charge", minute, bug));
  await world.clock.advance("1m");
  await world.drive(handle.retry(ACCEPT));
  expect(await order.end()).toMatchObject({ state: "failed" });
  order.deploy(inOrder("audit", "pay", minute));
  await world.drive(handle.retry());
  await world.clock.advance("10s");
  expect(order.done).toEqual(["charge", "audit"]);
});

test("accept code: why names a wait that the accepted code has resumed", async () => {
  const both: Code = (kit) =>
    Promise.all([kit.ctx.sleep("day", "1d"), inOrder("wait", minute)(kit)]);
  await using order = await paused(inOrder("audit", both), both);
  const { world, app, worker, handle } = order;
  await order.accept();
  await world.drive(worker.stop());
  await world.drive(app.createWorker({ queues: ["other"] }).start());
  await world.clock.advance("1m");
  const { reasons } = await world.drive(app.tasks.why(handle.id));
  expect(reasons.map(({ text }) => text).join()).toContain("Step day sleeps");
});

test("accept code: it applies to a child workflow", async () => {
  await using world = createWorld();
  let name = "load";
  const child = defineTask({
    name: "child",
    async run(_: undefined, ctx) {
      await ctx.step(name, () => {});
      await ctx.sleep("minute", "1m");
    },
  });
  const top = defineTask({ name: "top", run: (_: undefined, ctx) => ctx.run(child, undefined) });
  const app = await world.app([top, child]);
  await world.drive(app.createWorker({ awake: 0 }).start());
  const handle = await world.drive(top.delay(undefined, { id: "t" }));
  await world.clock.advance("10s");
  name = "fetch";
  await world.clock.advance("1m");
  expect(await world.drive(app.tasks.retryMany(ACCEPT))).toMatchObject({ ids: ["t/child"] });
  expect(await world.drive(handle.settle())).toEqual({ state: "succeeded" });
});

test("accept code: an accepted sleep does not cover a renamed step behind it", async () => {
  await using order = await paused(inOrder(minute, RENAMED));
  await order.accept();
  await order.world.clock.advance("1m");
  expect(await order.plan()).toMatchObject({ divergence: SHOWN });
});

test("accept code: the undos of kept steps still run", async () => {
  await using order = await paused(RENAMED);
  await order.accept();
  await order.world.drive(order.handle.cancel());
  expect(await order.end()).toMatchObject({ state: "cancelled" });
  expect(order.done).toEqual(["fetch", "undo charge"]);
});

test("accept code: a workflow that is being undone reports the undo that it loses", async () => {
  await using order = await paused(RENAMED);
  await order.world.drive(order.handle.cancel());
  await order.world.clock.advance("10s");
  expect((await order.plan()).warnings).toEqual([expect.stringContaining("UNDO_FAILED")]);
  const bulk = await order.world.drive(order.app.tasks.retryMany({ ...ACCEPT, dryRun: true }));
  expect(bulk.warnings).toEqual([expect.stringContaining("UNDO_FAILED")]);
  await order.accept();
  expect(await order.end()).toMatchObject({ state: "failed", error: { code: "UNDO_FAILED" } });
});

test.each<[string, Code, string]>([
  ["a ctx.since", inOrder(charge), 'ctx.since("bank")'],
  ["a changed type", (kit) => kit.child("pay"), "another name"],
  ["a throw", () => Promise.reject(new Error("Bug.")), "not paused by a divergence"],
])("accept code: it refuses a pause at %s", async (_, code, text) => {
  await using order = await paused(code, inOrder(guarded, "wait"));
  await expect(order.accept()).rejects.toThrow(text);
  expect(await order.world.drive(order.app.tasks.retryMany(ACCEPT))).toMatchObject({ retried: 0 });
});

test("accept code: it refuses a pause of 0.7.0", async () => {
  await using order = await paused(RENAMED);
  const { store } = order.world;
  await store.commit([{ guards: [], writes: [del(stepKey(order.handle.id, HISTORY_NOTES_KEY))] }]);
  await expect(order.accept()).rejects.toThrow("needs another replay");
});

test("accept code: retryMany shows and accepts only paused workflows", async () => {
  await using order = await paused(RENAMED);
  const { app, world, handle } = order;
  await world.drive(app.tasks.enqueue("order", undefined, { in: "1d" }));
  const many = (options: object) => world.drive(app.tasks.retryMany({ ...ACCEPT, ...options }));
  const { id } = handle;
  expect(await many({ dryRun: true })).toMatchObject({
    skipped: 0,
    divergences: [{ id, ...SHOWN }],
  });
  const preview = app.tasks.retryMany({ name: "order" }, { ...ACCEPT, dryRun: true });
  expect(await world.drive(preview)).toMatchObject({ ids: [id] });
  expect(await many({ skipWarnings: true })).toMatchObject({ ids: [], warned: [{ id }] });
  const other = { ...SHOWN, recorded: "other" };
  expect(await many({ ifDivergence: other })).toMatchObject({ ids: [], refused: [{ id }] });
  await expect(many({ state: "failed" })).rejects.toThrow("state applies only");
  expect(await many({ ifDivergence: SHOWN })).toMatchObject({ ids: [id] });
  expect(await order.end()).toEqual({ state: "succeeded" });
});

test("retry: the plan warns if it repeats a step whose undo was skipped", async () => {
  await using order = await deployed(ORDER);
  const { world, handle } = order;
  await world.drive(handle.cancel({ undo: false }));
  const warningsOf = async (options: object) =>
    (await world.drive(handle.retry({ ...options, dryRun: true }))).warnings;
  const skipped = [expect.stringContaining('"charge", whose undo was skipped')];
  expect(await warningsOf({})).toEqual([]);
  expect(await warningsOf({ from: "load" })).toEqual(skipped);
  expect(await warningsOf({ input: 1 })).toEqual([
    ...skipped,
    expect.stringContaining("With another input"),
  ]);
});

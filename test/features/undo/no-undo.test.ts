/** `cancel(id, { undo: false })` */
import { expect, test } from "vitest";
import { terminatePart } from "../../../src/broker/moves/terminate.ts";
import { defineTask, FinalError } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { createWorld } from "../../support/world.ts";
import { type Code, deployed, inOrder } from "../workflows/deployed.ts";

const NO_UNDO = { undo: false };
const undoable =
  (name: string): Code =>
  (kit) =>
    kit.undoable(name);
const SAGA = inOrder(undoable("charge"), "wait");

test.each(["asleep", "waiting to be undone", "paused in its undo"])(
  "no undo: a workflow that is %s ends without a worker",
  async (state) => {
    await using order = await deployed(SAGA);
    const { world, handle, app } = order;
    order.deploy(() => Promise.reject(new Error("Broken.")));
    if (state === "paused in its undo") await world.drive(handle.cancel());
    await world.clock.advance("2m");
    await world.drive(order.worker.stop());
    if (state === "waiting to be undone") await world.drive(handle.cancel());
    expect(await world.drive(handle.cancel(NO_UNDO))).toMatchObject({ outcome: "cancelled" });
    expect(await handle.state()).toMatchObject({
      state: "cancelled",
      priority: 5,
      cancel: NO_UNDO,
    });
    const { reasons } = await world.drive(app.tasks.why(handle.id));
    expect(reasons.map(({ text }) => text)).toContain("Undos that did not run: charge");
    await world.drive(app.tasks.remove(handle.id));
    expect(order.done).toEqual(["charge"]);
  },
);

test("no undo: a finished undo stays, and an interrupted one is in doubt", async () => {
  const slow: Code = ({ ctx, io }) => ctx.step("charge", () => {}, { undo: () => io(5_000) });
  await using order = await deployed(inOrder(undoable("seat"), slow, undoable("ship"), "wait"));
  const { world, handle, app } = order;
  await world.drive(handle.cancel());
  await world.clock.advance("2s");
  await world.drive(handle.cancel(NO_UNDO));
  await world.clock.advance("1m");
  const undos = (await app.tasks.tree(handle.id))?.steps.filter(({ undoes }) => undoes);
  expect(undos?.map(({ undoes, error }) => [undoes, error?.name])).toEqual([
    ["ship", undefined],
    ["charge", "UndoInDoubt"],
    ["seat", "UndoSkipped"],
  ]);
  const { warnings } = await app.tasks.retry(handle.id, { dryRun: true });
  expect(warnings).toEqual([expect.stringContaining('The undo of "charge" is in doubt')]);
  await world.drive(handle.retry({ force: true }));
  await order.wake();
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(order.done).toEqual(["seat", "ship", "undo ship", "ship"]);
});

test("no undo: a running handler is told to stop, and keeps its permit", async () => {
  await using world = createWorld();
  const seen: string[] = [];
  const format = defineTask({
    name: "format",
    limit: { running: 1 },
    async run(disk: string, ctx) {
      seen.push(`begin ${disk}`);
      await world.clock.sleep(30_000);
      seen.push(`end ${disk}, ${ctx.signal.aborted ? "aborted" : "undisturbed"}`);
    },
  });
  const app = await world.app([format]);
  await world.drive(app.createWorker().start());
  const first = await format.delay("a");
  await world.clock.advance("1s");
  const second = await format.delay("b");
  await world.drive(first.cancel(NO_UNDO));
  await world.drive(second.result());
  expect(seen).toEqual(["begin a", "end a, aborted", "begin b", "end b, undisturbed"]);
  expect(await first.state()).toMatchObject({ state: "cancelled" });
  expect((await world.store.range(prefixRange("signal/"))).entries).toEqual([]);
});

/** Three levels of workflows with undos. The last has a child with a hook, which fails later. */
async function nested(beat: boolean) {
  const world = createWorld();
  const ran: string[] = [];
  const failing = defineTask({
    name: "failing",
    run: () => world.clock.sleep(5_000).then(() => Promise.reject(new FinalError("No."))),
    onFailed: () => ran.push("hook"),
  });
  const level = defineTask({
    name: "level",
    async run(depth: number, ctx): Promise<void> {
      await ctx.step("book", () => {}, { undo: () => ran.push(`undo ${depth}`) });
      await (depth < 3 ? ctx.run(level, depth + 1) : ctx.run(failing));
    },
  });
  const app = await world.app([level, failing], { beat });
  await world.drive(app.createWorker({ awake: 0 }).start());
  await level.delay(1, { id: "top" });
  await world.clock.advance("2s");
  const states = async () => {
    await world.clock.advance("30s");
    const ids = ["top", "top/level", "top/level/level"];
    return Promise.all(ids.map(async (id) => (await app.tasks.get(id))?.state));
  };
  return { world, app, ran, states, [Symbol.asyncDispose]: world[Symbol.asyncDispose] };
}

test("no undo: nothing starts below the task, and its parent sees a cancelled step", async () => {
  await using tree = await nested(true);
  await tree.world.drive(tree.app.tasks.cancel("top/level", NO_UNDO));
  expect(await tree.states()).toEqual(["failed", "cancelled", "cancelled"]);
  expect((await tree.app.tasks.get("top"))?.error?.cause?.code).toBe("TASK_CANCELLED");
  expect(tree.ran).toEqual(["undo 1"]);
  const why = await tree.world.drive(tree.app.tasks.why("top/level"));
  expect(JSON.stringify(why)).toContain("Child workflows that were not undone: top/level/level");
});

test.each(["the Beat", "a worker"])("no undo: %s goes on for a caller that died", async (who) => {
  await using tree = await nested(who === "the Beat");
  const { store } = tree.app;
  const top = await readTask(store, "top");
  const part = top && (await terminatePart(store, top, { at: tree.world.clock.now(), graceMs: 0 }));
  await store.commit(part ? [part] : []);
  expect(await tree.states()).toEqual(["cancelled", "cancelled", "cancelled"]);
  expect(tree.ran).toEqual([]);
});

test("no undo: invalid options are refused, and nothing changes", async () => {
  await using world = createWorld();
  const app = await world.app([]);
  const { id } = await app.tasks.enqueue("order", {});
  await expect(app.tasks.cancel(id, { undo: "no" as never })).rejects.toThrow("undo must be");
  await expect(app.tasks.cancel(id, { undo: false, tx: {} })).rejects.toThrow("Remove tx");
  expect(await app.tasks.get(id)).toMatchObject({ state: "pending" });
});

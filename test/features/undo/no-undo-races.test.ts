/** A cancel without undos that meets a running undo, a removal or a retry. */
import { expect, test } from "vitest";
import { terminateBelow, terminatePart } from "../../../src/broker/moves/terminate.ts";
import { defineTask, FinalError } from "../../../src/index.ts";
import { noUndoKey } from "../../../src/task/keys/step-keys.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { noUndoWrites } from "../../../src/task/steps/no-undo-marker.ts";
import { createWorld, type World } from "../../support/world.ts";

test("no undo: a running undo is told to stop, also after a cancel that let it go on", async () => {
  await using world = createWorld();
  const signals: AbortSignal[] = [];
  const undo = (_: unknown, { signal }: { signal: AbortSignal }) => {
    signals.push(signal);
    return world.clock.sleep(60_000, signal);
  };
  const order = defineTask({
    name: "order",
    run: (_: null, ctx) =>
      ctx.race({
        slow: () => ctx.step("book", () => {}, { undo }).then(() => ctx.sleep("long", "1h")),
        fast: () => ctx.sleep("short", "1s"),
      }),
  });
  const app = await world.app([order]);
  await world.drive(app.createWorker().start());
  const [first, second] = await order.delayMany([null, null]);
  await world.until(() => signals.length === 2);
  await first?.cancel();
  await world.clock.advance("1s");
  expect(signals.map(({ aborted }) => aborted)).toEqual([false, false]);
  for (const handle of [first, second]) await handle?.cancel({ undo: false });
  await world.clock.advance(100);
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true]);
});

test("no undo: a failed undo that is interrupted in its retry is in doubt", async () => {
  await using world = createWorld();
  let calls = 0;
  const undo = async () => {
    calls += 1;
    if (calls === 1) throw new FinalError("The bank refuses.");
    await world.clock.sleep(5_000);
  };
  const order = defineTask({
    name: "order",
    async run(_: null, ctx) {
      await ctx.step("charge", () => {}, { undo });
      throw new FinalError("Sold out.");
    },
  });
  const app = await world.app([order]);
  await world.drive(app.createWorker().start());
  const handle = await order.delay(null);
  await world.drive(handle.settle());
  await world.drive(handle.retry());
  await world.until(() => calls === 2);
  await world.drive(handle.cancel({ undo: false }));
  const tree = await app.tasks.tree(handle.id);
  expect(tree?.steps.find(({ undoes }) => undoes)?.error?.name).toBe("UndoInDoubt");
  const { reasons } = await world.drive(app.tasks.why(handle.id));
  expect(reasons.map(({ text }) => text)).toContain("Undos in doubt, so check manually: charge");
});

/** The caller has died after marking `top`. The hook of a child waits in a paused queue. */
async function markedAboveHook(world: World, steps: number) {
  const ran: string[] = [];
  const failing = defineTask({
    name: "failing",
    queue: "other",
    async run(): Promise<void> {
      await app.queues.pause("other");
      throw new FinalError("No.");
    },
    onFailed: () => ran.push("hook"),
  });
  const top = defineTask({
    name: "top",
    async run(_: null, ctx) {
      for (let step = 0; step < steps; step += 1) await ctx.step(`s${step}`, () => {});
      await ctx.run(failing).catch(() => {});
      await ctx.sleep("night", "1h");
    },
  });
  const app = await world.app([top, failing], { beat: false });
  await world.drive(app.createWorker({ awake: 0, queues: ["default", "other"] }).start());
  await top.delay(null, { id: "top" });
  await world.clock.advance("5s");
  const task = await readTask(app.store, "top");
  const cancel = { at: world.clock.now(), graceMs: 0 };
  const part = task && (await terminatePart(app.store, task, cancel));
  await app.store.commit(part ? [part] : []);
  const resume = async () => {
    await app.queues.resume("other");
    await world.clock.advance("5s");
  };
  return { app, ran, resume };
}

test.each([1, 210])("no undo: the removal of %i steps waits for a marked hook", async (steps) => {
  await using world = createWorld();
  const { app, ran, resume } = await markedAboveHook(world, steps);
  await expect(app.tasks.remove("top")).rejects.toMatchObject({ code: "TASK_RUNNING" });
  await resume();
  expect(ran).toEqual([]);
  expect(await world.drive(app.tasks.remove("top"))).toBe(true);
});

test("no undo: a retry lets no marked hook start", async () => {
  await using world = createWorld();
  const { app, ran, resume } = await markedAboveHook(world, 1);
  await app.queues.pause("default");
  await world.drive(app.tasks.retry("top"));
  await resume();
  expect(ran).toEqual([]);
});

test("no undo: a mark that a removal has missed is deleted", async () => {
  await using world = createWorld();
  const writes = noUndoWrites("gone", { at: 0, graceMs: 0 });
  await world.store.commit([{ guards: [], writes: writes.slice(0, 1) }]);
  expect(await world.store.get(noUndoKey("gone"))).toBeDefined();
  await terminateBelow(world.store, world.clock, "gone");
  expect(await world.store.get(noUndoKey("gone"))).toBeUndefined();
});

/** The successor of a replaced task starts when the old work has stopped. */
import { describe, expect, test } from "vitest";
import { endOverdue, type Overdue, overdueState } from "../../../src/broker/moves/overdue.ts";
import { tagOf } from "../../../src/dashboard/chat/turns.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { readTask, type StoredTask } from "../../../src/task/read/task-reader.ts";
import { createWorld, type World } from "../../support/world.ts";

const ZOMBIES = {
  handler: "old",
  step: "old",
  child: "old/upload",
  grandchild: "old/relay/upload",
  "child that has timed out": "old/upload",
};
type Way = keyof typeof ZOMBIES;

/** Starts the task `old`, whose work ignores its signal until `finish` is called. */
async function deploying(world: World, way: Way, options: object = {}) {
  const log: string[] = [];
  const [began, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const work = async () => {
    began.resolve();
    await finished.promise;
    log.push("old");
  };
  const upload = defineTask({ name: "upload", run: work });
  const timeout = way === "child that has timed out" && { timeout: { soft: 100, hard: 200 } };
  const runUpload = (ctx: TaskContext) => ctx.run(upload, undefined, { as: "upload", ...timeout });
  const relay = defineTask({ name: "relay", run: (_: unknown, ctx) => runUpload(ctx) });
  const deploy = defineTask({
    name: "deploy",
    unique: { key: "main", replace: "always" },
    async run(_: undefined, ctx: TaskContext) {
      if (ctx.id === "new") log.push("new");
      else if (way === "handler") await work();
      else if (way === "step") await ctx.step("upload", work);
      else if (way === "grandchild") await ctx.run(relay, undefined, { as: "relay" });
      else await runUpload(ctx);
    },
  });
  const app = await world.app([upload, relay, deploy]);
  const worker = app.createWorker({ drain: "1s" });
  await worker.start();
  const call = (id: string) => world.drive(deploy.delay(undefined, { id, ...options }));
  await call("old");
  await world.drive(began.promise);
  await world.clock.advance(1_000);
  const replace = async (ms = 20_000) => {
    await call("new");
    await world.clock.advance(ms);
  };
  const marks = async () => (await world.store.range(prefixRange("permit/!"))).entries;
  const started = () => world.until(() => log.includes("new"));
  return { app, worker, log, replace, marks, started, finish: () => finished.resolve() };
}

describe.each(Object.keys(ZOMBIES) as Way[])("a %s ignores its signal", (way) => {
  test("the successor waits for it, also when the old task is gone", async () => {
    await using world = createWorld();
    const t = await deploying(world, way, { retention: 0 });
    await t.replace(130_000);
    expect(await t.app.tasks.get("old")).toBeUndefined();
    const [reason] = (await world.drive(t.app.tasks.why("new"))).reasons;
    expect(reason?.text).toContain(`the handler of task ${ZOMBIES[way]} has ignored`);
    expect(reason?.text).toContain("a cancel of old with --no-undo");
    expect(reason?.command).toBe("etask workers list");
    t.finish();
    await t.started();
    expect(t.log).toEqual(["old", "new"]);
    expect(await t.marks()).toEqual([]);
  });

  test.each([
    ["is stopping", 1_000, "1h"],
    ["has ended", 20_000, "1h"],
    ["is gone", 130_000, 0],
  ])("undo: false releases the successor of a task that %s", async (_, ms, retention) => {
    await using world = createWorld();
    const t = await deploying(world, way, { retention });
    await t.replace(ms);
    expect(t.log).toEqual([]);
    await world.drive(t.app.tasks.cancel("old", { undo: false }));
    await world.clock.advance(2_000);
    expect(t.log).toEqual(["new"]);
    t.finish();
  });
});

test("a plain cancel, or that of an unknown task, releases nothing", async () => {
  await using world = createWorld();
  const t = await deploying(world, "child");
  await t.replace();
  await world.drive(t.app.tasks.cancel("old"));
  const unknown = world.drive(t.app.tasks.cancel("ol", { undo: false }));
  await expect(unknown).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  expect(await t.marks()).toHaveLength(1);
  t.finish();
});

test("the successor waits for a child that the Beat has ended", async () => {
  await using world = createWorld();
  const t = await deploying(world, "child");
  await t.replace(1_000);
  const child = (await readTask(world.store, "old/upload")) as StoredTask;
  const now = world.clock.now();
  const overdue = overdueState(child, now + 15_000) as Overdue;
  expect(await endOverdue(world.store, child, overdue, now, async () => undefined)).toBe(true);
  await world.clock.advance(30_000);
  t.finish();
  await t.started();
  expect(t.log).toEqual(["old", "new"]);
  expect(await t.marks()).toEqual([]);
});

test("the wait ends with the worker", async () => {
  await using world = createWorld();
  const t = await deploying(world, "child");
  await t.replace();
  await world.drive(t.app.createWorker().start());
  await world.drive(t.worker.stop());
  await world.clock.advance(15_000);
  expect(t.log).toEqual(["new"]);
  expect(await t.marks()).toEqual([]);
  t.finish();
});

test.each([
  ["a chat's turn", { key: tagOf({ owner: "ada", id: "1" }), replace: "always" }],
  ["a task without replace", false],
])("the child of %s leaves no mark", async (_, unique) => {
  await using world = createWorld();
  const t = await deploying(world, "child", { unique });
  await world.drive(t.app.tasks.cancel("old"));
  await t.replace(12_000);
  expect(t.log).toEqual(["new"]);
  expect(await t.marks()).toEqual([]);
  t.finish();
});

test.each([0, 20])(
  "retention hides no late child beside %i others, and no refusal",
  async (count) => {
    await using world = createWorld();
    const began = Promise.withResolvers<void>();
    const check = defineTask({ name: "check", run: () => {} });
    const send = defineTask({
      name: "send",
      atMostOnce: true,
      run() {
        began.resolve();
        return world.clock.sleep(3_000);
      },
    });
    const publish = defineTask({
      name: "publish",
      unique: { key: "post", replace: true },
      retention: 0,
      async run(_: undefined, ctx: TaskContext) {
        await Promise.all(
          Array.from({ length: count }, (_, index) =>
            ctx.run(check, undefined, { as: `check-${index}` }),
          ),
        );
        await ctx.run(send, undefined);
      },
    });
    const app = await world.app([check, send, publish]);
    await app.createWorker().start();
    await world.drive(publish.delay(undefined, { id: "old" }));
    await world.drive(began.promise);
    await world.drive(publish.delay(undefined, { id: "refused", in: "1h" }));
    await world.clock.advance(130_000);
    expect(await app.tasks.get("old")).toBeUndefined();
    expect(await app.tasks.get("refused")).toBeUndefined();
    const last = await world.drive(publish.delay(undefined, { retention: "1h" }));
    expect(await world.drive(last.settle())).toMatchObject({
      error: { code: "REPLACED_TOO_LATE" },
    });
  },
);

// Races of removing and erasing tasks. contributing/guards.md explains these tests.
import { expect, test } from "vitest";
import { defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import { PART_OPS_MAX } from "../../../src/store/limits.ts";
import { del, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { actOnTask } from "../../../src/task/changes/actions.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { cleanUpOrphans, cleanupWrite } from "../../../src/task/indexes/cleanup.ts";
import { claimKey } from "../../../src/task/keys/claim-keys.ts";
import { joinedKey } from "../../../src/task/keys/request-keys.ts";
import { joinOf } from "../../../src/task/read/requested-task.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { DELETIONS_MAX } from "../../../src/task/removal/remove-tree.ts";
import { deleting, putting, writing } from "../../support/commit-holds.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const NO_BEAT = { beat: false } as const;
/** One pass, so that the erasure does not go on to cancel a retried task. */
const ERASE = { tag: "ann", timeout: 0 };
const ANNS = { id: "t", tags: ["ann"] };

/** The app whose commit is held, and its rival, which has the tasks. */
async function open(world: World, tasks: readonly RegisteredTask[] = []) {
  const [app, other] = [await world.app([], NO_BEAT), await world.app(tasks, NO_BEAT)];
  return { app, other, work: () => world.drive(other.createWorker().start()) };
}

/** By default, gives a workflow more records than one part can remove. */
async function manySteps(ctx: TaskContext, run = () => {}, length = PART_OPS_MAX) {
  await Promise.all(Array.from({ length }, (_, at) => ctx.step(`s${at}`, run)));
}

/** The large workflow `o` has failed, and so has the refund of its child `o/pay`. */
async function failOrder(world: World) {
  const bank = { isDown: true, refunds: 0 };
  const undo = async () => {
    if (bank.isDown) throw new Error("The bank is down.");
    await world.clock.sleep(1_000);
    bank.refunds += 1;
  };
  const pay = defineTask({
    name: "pay",
    async run(_: undefined, ctx) {
      await ctx.step("charge", () => 1, { undo, undoRetry: { attempts: 1 } });
      throw new Error("Sold out.");
    },
  });
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await manySteps(ctx);
      await ctx.run(pay, undefined).catch(() => {});
      throw new Error("Not paid.");
    },
  });
  const { app, other, work } = await open(world, [pay, order]);
  await work();
  const run = async () => world.drive((await order.delay(undefined, { id: "o" })).settle());
  await run();
  return { app, other, bank, run };
}

test("remove refuses a task that a worker has just taken", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("mail");
  const { app, work } = await open(world, [task]);
  const handle = await world.drive(task.delay(undefined, { id: "t" }));
  const held = await world.hold(deleting("task/t#"), () => app.tasks.remove("t"));
  await work();
  await world.until(() => calls.length === 1);
  const answer = await held.release().catch((error: unknown) => error);
  calls[0]?.end.resolve("sent");
  expect(answer).toMatchObject({ code: "TASK_RUNNING" });
  expect(await world.drive(handle.result())).toBe("sent");
});

test("remove with ifRevision spares a new task that has just got the id", async () => {
  await using world = createWorld();
  const { app, other } = await open(world);
  await world.drive(other.tasks.enqueue("mail", "old", { id: "t" }));
  const ifRevision = world.storage.revision;
  const held = await world.hold(deleting("task/t#"), () => app.tasks.remove("t", { ifRevision }));
  await world.drive(other.tasks.remove("t"));
  await world.drive(other.tasks.enqueue("mail", "new", { id: "t" }));
  await expect(held.release()).rejects.toMatchObject({ code: "CHANGED_SINCE" });
  expect(await app.tasks.get("t")).toMatchObject({ input: "new" });
});

test("remove leaves the steps of a large workflow that was just retried", async () => {
  await using world = createWorld();
  let [steps, runs] = [0, 0];
  const report = defineTask({
    name: "report",
    async run(_: undefined, ctx) {
      await manySteps(ctx, () => void steps++);
      if (++runs === 1) throw new Error("No paper.");
    },
  });
  const { app, other, work } = await open(world, [report]);
  await work();
  await world.drive((await report.delay(undefined, { id: "t" })).settle());
  await world.drive(other.queues.pause("default"));
  const held = await world.hold(putting("removing/"), () => app.tasks.remove("t"));
  await world.drive(other.tasks.retry("t"));
  await expect(held.release()).rejects.toMatchObject({ code: "TASK_RUNNING" });
  await world.drive(other.queues.resume("default"));
  expect(await world.drive(app.tasks.wait("t"))).toMatchObject({ state: "succeeded" });
  expect(steps).toBe(PART_OPS_MAX);
});

test("remove leaves a large workflow in which an undo was just retried", async () => {
  await using world = createWorld();
  const { app, other, bank } = await failOrder(world);
  const held = await world.hold(putting("removing/"), () => app.tasks.remove("o"));
  bank.isDown = false;
  await world.drive(other.tasks.retry("o/pay"));
  await expect(held.release()).rejects.toMatchObject({ code: "TASK_RUNNING" });
  expect(await app.tasks.get("o")).toMatchObject({ state: "failed" });
  await world.until(() => bank.refunds === 1);
});

test("a slow removal leaves the steps and findings of the next workflow with its id", async () => {
  await using world = createWorld();
  const { app, other, run } = await failOrder(world);
  const held = await world.hold(deleting("task/o/pay#"), () => app.tasks.remove("o"));
  await world.drive(other.tasks.remove("o"));
  await run();
  expect(await held.release()).toBe(true);
  expect(await app.tasks.get("o/pay")).toMatchObject({ state: "failed" });
  expect((await app.findings.list()).items).toMatchObject([{ id: "o/pay", code: "undo-failed" }]);
});

test("a dismissal leaves the finding of a retry that fails in the same millisecond", async () => {
  await using world = createWorld();
  const { app, other } = await failOrder(world);
  const { items } = await app.findings.list();
  const held = await world.hold(deleting("finding/"), () => app.findings.dismiss("o/pay"));
  await world.drive(other.tasks.retry("o/pay"));
  await world.drive(other.tasks.wait("o/pay"));
  await held.release();
  expect((await app.findings.list()).items).toEqual(items);
});

// A small tree is removed in one commit, a large one in stages.
test.each([0, DELETIONS_MAX])(
  "the removal of a workflow with %i more steps lets no hook run that was just cancelled",
  async (steps) => {
    await using world = createWorld();
    let hooks = 0;
    const upload = defineTask({
      name: "upload",
      run: () => Promise.reject(new Error("No space.")),
      async onFailed(_, ctx) {
        await ctx.sleep("later", "3s");
        hooks += 1;
      },
    });
    const deploy = defineTask({
      name: "deploy",
      async run(_: undefined, ctx) {
        await manySteps(ctx, undefined, steps);
        await ctx.run(upload, undefined);
      },
    });
    const { app, other, work } = await open(world, [upload, deploy]);
    await work();
    await world.drive((await deploy.delay(undefined, { id: "t" })).settle());
    const hook = (await app.tasks.get("t/upload"))?.hook;
    const removal = await world.hold(writing("removing/"), () => app.tasks.remove("t"));
    const cancel = await world.hold(writing(`task/${hook}#`), () =>
      other.tasks.cancel("t", { undo: false }),
    );
    const answer = await removal.release().catch((error: unknown) => error);
    await cancel.release();
    await world.clock.advance("5s");
    expect(hooks).toBe(0);
    expect(answer).toMatchObject({ code: "TASK_RUNNING" });
    expect(await world.drive(app.tasks.remove("t"))).toBe(true);
  },
);

test.each(["is free", "has a new task"])(
  "a removed task gets no late record of an action if its id %s",
  async (id) => {
    await using world = createWorld();
    const { other } = await open(world);
    await world.drive(other.tasks.enqueue("mail", undefined, { id: "t" }));
    // A change that leaves no room for its record.
    const writes = Array.from({ length: PART_OPS_MAX }, (_, at) => del(`unused/${at}`));
    const decide = async () => ({ part: { guards: [], writes }, answer: undefined });
    const held = await world.hold(putting("action/"), () =>
      actOnTask(world.store, "t", { action: "edit", at: 0, by: "ann" }, decide),
    );
    await world.drive(other.tasks.remove("t"));
    if (id === "has a new task")
      await world.drive(other.tasks.enqueue("mail", undefined, { id: "t" }));
    await held.release();
    expect((await world.store.range(prefixRange("action/"))).entries).toEqual([]);
  },
);

test("a slow cleanup leaves an alias that has since been given to another task", async () => {
  await using world = createWorld();
  const { store } = world;
  const { other } = await open(world);
  /** Writes what a request from SQL with the id `call` leaves if it joins the task `id`. */
  const join = async (id: string) => {
    await world.drive(other.tasks.enqueue("mail", undefined, { id }));
    const key = joinedKey("call");
    const writes = [put(key, encodeRecord({ id })), cleanupWrite(id, "joined.1", { keys: [key] })];
    await store.commit([{ guards: [], writes }]);
  };
  const cleanUp = async () =>
    cleanUpOrphans(store, (await store.range(prefixRange("cleanup/"))).entries);
  await join("old");
  await world.drive(other.tasks.remove("old"));
  const held = await world.hold(deleting("cleanup/"), cleanUp);
  await cleanUp();
  await join("new");
  await held.release();
  expect(await joinOf(store, "call")).toMatchObject({ id: "new" });
});

// A signal has two keys. Of 30 keys, some go with the task itself; 40 are deleted as a range.
test.each([15, 20])("erase leaves all %i signals of a task that was just retried", async (sent) => {
  await using world = createWorld();
  const line = defineSignal("line");
  let received = 0;
  const cart = defineTask({
    name: "cart",
    async run(_: undefined, ctx) {
      for (received = 0; received < sent; received += 1) await ctx.waitFor(line);
    },
  });
  const { app, other, work } = await open(world, [cart]);
  await world.drive(cart.delay(undefined, ANNS));
  for (let at = 0; at < sent; at += 1)
    await other.tasks.signal("t", line, undefined, { id: `${at}` });
  await world.drive(other.tasks.cancel("t"));
  const held = await world.hold(deleting("mail/"), () => app.erase(ERASE));
  await world.drive(other.tasks.retry("t"));
  expect(await held.release()).toMatchObject({ complete: false, removed: 0 });
  await work();
  await world.clock.advance("1s");
  expect(received).toBe(sent);
});

/** Holds the erasure of the cancelled task `t` before it deletes the key of its throttle. */
async function eraseThrottled(world: World) {
  const { app, other } = await open(world);
  const throttle = { key: "k", per: "1s" } as const;
  const enqueue = (tags: string[]) =>
    world.drive(other.tasks.enqueue("mail", 0, { throttle, tags }));
  const { id } = await enqueue(["ann"]);
  await world.drive(other.tasks.cancel(id));
  const held = await world.hold(deleting(claimKey("throttle", "mail", "k")), () =>
    app.erase(ERASE),
  );
  return { other, id, enqueue, held };
}

test("erase leaves the throttle of a task that was just retried", async () => {
  await using world = createWorld();
  const { other, id, enqueue, held } = await eraseThrottled(world);
  await world.drive(other.tasks.retry(id));
  expect(await held.release()).toMatchObject({ complete: false, removed: 0 });
  expect((await enqueue(["ann"])).id).toBe(id);
});

test("erase leaves a throttle that another task has just taken", async () => {
  await using world = createWorld();
  const { enqueue, held } = await eraseThrottled(world);
  await world.clock.advance("1s");
  const { id } = await enqueue(["bob"]);
  expect(await held.release()).toMatchObject({ complete: true, removed: 1 });
  expect((await enqueue(["bob"])).id).toBe(id);
});

test.each([
  ["leaves a schedule that has just got another tag", "bob", 0],
  ["removes a schedule that has just been replaced with the same tag", "ann", 1],
])("erase %s", async (_, tag, removedSchedules) => {
  await using world = createWorld();
  const { app, other } = await open(world);
  const create = (every: number, tags: string[]) =>
    world.drive(other.schedules.create("s", { task: "mail", every, tags }, { replace: true }));
  await create(60_000, ["ann"]);
  const held = await world.hold(deleting("schedule/"), () => app.erase(ERASE));
  await create(120_000, [tag]);
  expect(await held.release()).toMatchObject({ complete: true, removedSchedules });
  expect((await app.schedules.list()).items).toHaveLength(1 - removedSchedules);
});

/** The cancel without undos in bulk, over HTTP, and as the advice of `why` and `erase`. */
import { expect, test } from "vitest";
import { createDashboard, createTaskFeed } from "../../../src/dashboard/index.ts";
import { defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

const NO_UNDO = { undo: false } as const;
const paid = defineSignal("paid");

/** `order` and its child `ship` have an undo each; `bare` has the child, but no undo of its own. */
async function open() {
  const world = createWorld();
  const ran: string[] = [];
  const broken = { undo: false, replay: false };
  const book = (ctx: TaskContext, name: string) =>
    ctx.step(name, () => {}, {
      retry: { attempts: 50, delay: "1m" },
      undo: () => {
        ran.push(`undo ${name}`);
        if (broken.undo) throw new Error("The bank is away.");
      },
    });
  const ship = defineTask({
    name: "ship",
    queue: "shipping",
    run: async (_: unknown, ctx) => {
      if (broken.replay) throw new TypeError("A bad deploy.");
      await book(ctx, "van");
      await ctx.waitFor(paid);
    },
  });
  const onFailed = () => void ran.push("hook");
  const order = defineTask({
    name: "order",
    onFailed,
    run: async (_: unknown, ctx) => [await book(ctx, "charge"), await ctx.run(ship, 0)],
  });
  const bare = defineTask({ name: "bare", run: (_: unknown, ctx) => ctx.run(ship, 0) });
  const app = await world.app([order, bare, ship]);
  const { drive } = world;
  /** Runs a worker during `act`, and for 10 s after it. */
  const work = async (act: () => Promise<unknown> = async () => {}) => {
    const worker = app.createWorker({ queues: ["default", "shipping"] });
    await drive(worker.start());
    await drive(act());
    await drive(world.clock.sleep(10_000));
    await drive(worker.stop());
  };
  const start = (name: string, ...ids: string[]) =>
    work(() => Promise.all(ids.map((id) => app.tasks.enqueue(name, 0, { id, tags: [id] }))));
  const unfinished = async () => {
    const { items } = await app.tasks.list({ state: ["pending", "scheduled", "running"] });
    return items.map(({ id }) => id);
  };
  /** The task for which `why` offers the cancel. */
  const offered = async (id: string) =>
    /A cancel of (\S+) with --no-undo/.exec(JSON.stringify(await app.tasks.why(id)))?.[1];
  const close = { [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
  return { world, drive, app, ran, broken, work, start, unfinished, offered, ...close };
}

test("cancelMany without undos leaves no undo, hook or child to run", async () => {
  await using t = await open();
  const { tasks } = t.app;
  await t.start("order", "asleep", "undoing");
  await t.start("bare", "ended");
  await tasks.cancel("undoing");
  await tasks.cancel("ended");
  await tasks.enqueue("order", 0, { id: "expired", queue: "unserved", expiresIn: "1s" });
  await t.app.queues.pause("default");
  await t.app.queues.pause("shipping");
  await t.work();
  const before = await t.unfinished();
  expect(before).toContain((await tasks.get("expired"))?.hook);
  expect(before).toContain("ended/ship");

  const preview = await t.drive(tasks.cancelMany({ prefix: "" }, { ...NO_UNDO, dryRun: true }));
  expect(await t.unfinished()).toEqual(before);
  expect(await t.drive(tasks.cancelMany({ prefix: "" }, NO_UNDO))).toEqual(preview);
  expect(await t.unfinished()).toEqual([]);
  const again = await t.drive(tasks.cancelMany({ prefix: "" }, NO_UNDO));
  expect(again).toMatchObject({ done: 0, skipped: 0 });
  await t.app.queues.resume("default");
  await t.app.queues.resume("shipping");
  await t.work();
  expect(t.ran).toEqual([]);
});

test("by key, it reaches the child of a workflow that has ended, and no other key", async () => {
  await using t = await open();
  await t.start("bare", "a", "b");
  await t.app.tasks.cancel("a");
  expect((await t.drive(t.app.tasks.cancelMany({ tag: "a" }, NO_UNDO))).ids).toEqual(["a"]);
  expect(await t.unfinished()).toEqual(["b", "b/ship"]);
});

test("a workflow ends before its child, even if its commit is slow", async () => {
  await using t = await open();
  await t.start("order", "a");
  const operator = await t.world.app([], {
    decorate: (store) => {
      const range = store.range.bind(store);
      store.range = async (keys, options) => {
        if (keys.start.startsWith("task/a#")) await t.world.clock.sleep(2_000);
        return range(keys, options);
      };
      return store;
    },
  });
  await t.work(() => operator.tasks.cancelMany({ prefix: "" }, NO_UNDO));
  expect([t.ran, await t.unfinished()]).toEqual([[], []]);
});

test.for(["undo", "replay"] as const)("why offers it while the %s keeps failing", async (what) => {
  await using t = await open();
  await t.start("order", "a");
  await t.work(async () => {
    expect(await t.offered("a")).toBeUndefined();
    t.broken[what] = true;
    await t.app.tasks.cancel("a");
    await t.world.clock.sleep(10_000);
    expect([await t.offered("a"), await t.offered("a/ship")]).toEqual(["a/ship", "a/ship"]);
    await t.app.tasks.cancel("a/ship", NO_UNDO);
    expect(await t.offered("a/ship")).toBeUndefined();
    await t.app.tasks.cancel("a", NO_UNDO);
    expect(await t.app.erase({ tag: "a" })).toMatchObject({ complete: true, left: [] });
  });
});

test("why and erase name it if no worker has the type, and erase then completes", async () => {
  await using t = await open();
  await t.start("order", "a");
  const next = await t.world.app([defineTask({ name: "other", run: () => {} })]);
  await t.drive(next.createWorker().start());
  const { left } = await t.drive(next.erase({ tag: "a", timeout: "5s" }));
  expect(left[0]?.text).toContain("etask tasks cancel a --no-undo");
  expect(await t.offered("a")).toBe("a");
  await t.drive(next.tasks.cancel("a", NO_UNDO));
  expect(await t.drive(next.erase({ tag: "a" }))).toMatchObject({ complete: true, removed: 1 });
});

test("over HTTP an operator can skip undos, and the holder of a feed's token cannot", async () => {
  await using t = await open();
  await t.start("ship", "a", "b");
  const post = (path: string, body: object, more = {}) =>
    new Request(`http://localhost/${path}`, {
      method: "POST",
      headers: { "content-type": "application/json", "x-etask": "1", ...more },
      body: JSON.stringify(body),
    });
  const dashboard = createDashboard(t.app, { authorize: () => ["read", "cancel"] });
  await t.drive(dashboard.fetch(post("api/tasks.cancel", { id: "a", ...NO_UNDO })));
  expect(await t.app.tasks.get("a")).toMatchObject({ state: "cancelled", cancel: NO_UNDO });

  const feed = createTaskFeed(t.app, { secret: "s".repeat(32) });
  const authorization = `Bearer ${feed.token({ id: "b", tag: "b" }, { cancel: true })}`;
  await t.drive(feed.fetch(post("feed?action=cancel&undo=false", NO_UNDO, { authorization })));
  await t.work();
  expect(t.ran).toEqual(["undo van"]);
});

test("cancelMany: it ends the hook and the successor's wait below an ended workflow", async () => {
  await using world = createWorld();
  const ran: unknown[] = [];
  const upload = defineTask({
    name: "upload",
    timeout: "1s",
    run: (version: number): unknown =>
      version === 1 ? world.clock.sleep(60_000) : ran.push(version),
    async onFailed(_, ctx) {
      await ctx.sleep("later", "30s");
      ran.push("hook");
    },
  });
  const deploy = defineTask({
    name: "deploy",
    unique: { key: "main", replace: "always" },
    run: (version: number, ctx) => ctx.run(upload, version),
  });
  const app = await world.app([upload, deploy]);
  await world.drive(app.createWorker().start());
  await deploy.delay(1, { id: "old" });
  await world.clock.advance("20s");
  await world.drive(deploy.delay(2));
  await world.drive(app.tasks.cancelMany({ name: "deploy", prefix: "old" }, NO_UNDO));
  await world.clock.advance("30s");
  expect(ran).toEqual([2]);
});

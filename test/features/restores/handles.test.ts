/** What waits, watches and producers do when their store goes back in time. */
import { describe, expect, test } from "vitest";
import { ListWatch } from "../../../src/dashboard/feed/list-watch.ts";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { type Restore, restorable } from "../../support/restorable.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createStaleStore } from "../../system/sim/stale-store.ts";

const WAYS: readonly (readonly [string, Restore])[] = [
  ["a failover", {}],
  ["a restore that repeats revisions", { repeats: true }],
];
const echo = defineTask({ name: "echo", run: (input: number) => input });

async function start(world: World, task: object = echo) {
  const { decorate, mark, back } = restorable(world);
  const app = await world.app([task as never], { decorate });
  /** Puts the lost history far ahead of the one that follows. */
  const advanceRevision = async () => {
    for (let count = 0; count < 100; count += 1) await app.tasks.enqueue("unknown", count);
  };
  return { app, mark, back, advanceRevision };
}

const codeOf = (call: Promise<unknown>) => call.catch(({ code }) => code);

describe.each(WAYS)("after %s", (_, way) => {
  test.each([1, 120])("%i waits get the ends of kept tasks, and no lost task", async (count) => {
    await using world = createWorld();
    const { app, mark, back, advanceRevision } = await start(world);
    const inputs = Array.from({ length: count }, (_, index) => index);
    const kept = await world.drive(Promise.all(inputs.map((input) => echo.delay(input))));
    mark();
    await advanceRevision();
    const [awaited, idle] = [await echo.delay(-1), await echo.delay(-2)];
    const { id, revision } = await echo.delay(-3);
    const receipt = { id, revision, created: true };
    await kept[0]?.setPriority(1);
    const waits = [...kept, awaited].map((handle) => codeOf(handle.result()));
    await world.clock.settle();
    await back(way);
    waits.push(codeOf(idle.result()), codeOf(app.services.handle(receipt).result()));
    const added = await world.drive(echo.delay(count));
    waits.push(added.result());
    await world.drive(app.createWorker().start());
    const lost = Array(3).fill("TASK_NOT_FOUND");
    expect(await world.drive(Promise.all(waits))).toEqual([...inputs, ...lost, count]);
  });

  test("a task that was enqueued during the outage is found despite a stale read", async () => {
    await using world = createWorld();
    const { decorate, mark, back } = restorable(world);
    const reads = createStaleStore(world.store);
    const app = await world.app([echo], { decorate: () => decorate(reads.driver) });
    mark();
    const restored = back({ ...way, outageMs: 1_000 });
    const enqueued = echo.delay(1);
    await restored;
    const handle = await world.drive(enqueued);
    reads.stale("task/", handle.revision - 1, 1);
    expect(await world.drive(app.tasks.get(handle.id))).toMatchObject({ state: "pending" });
    expect(reads.staleReads).toBe(1);
  });

  test("a handle forgets an end and a retry that were lost", async () => {
    await using world = createWorld();
    const { app, mark, back, advanceRevision } = await start(world);
    const handle = await world.drive(echo.delay(1));
    mark();
    await advanceRevision();
    await handle.cancel();
    expect(await world.drive(handle.settle())).toEqual({ state: "cancelled" });
    const retried = await handle.retry();
    await back(way);
    await world.drive(app.createWorker().start());
    expect(await world.drive(Promise.all([handle.result(), retried.result()]))).toEqual([1, 1]);
  });

  test("the watch of a task starts afresh, and that of all tasks is told", async () => {
    await using world = createWorld();
    const { app, mark, back, advanceRevision } = await start(world);
    const handle = await world.drive(echo.delay(1));
    mark();
    await advanceRevision();
    const after = await handle.setPriority(1);
    const views = handle.watch()[Symbol.asyncIterator]();
    expect((await views.next()).value).toMatchObject({ priority: 1 });
    const live = codeOf(app.tasks.watch({ after }).next());
    await world.clock.settle();
    await back(way);
    expect((await world.drive(views.next())).value).toMatchObject({ priority: 5 });
    await views.return?.();
    const later = codeOf(app.tasks.watch({ after }).next());
    expect(await world.drive(Promise.all([live, later]))).toEqual(["HISTORY_LOST", "HISTORY_LOST"]);
  });

  test("a page's list is told to read its tasks again", async () => {
    await using world = createWorld();
    const { app, mark, back } = await start(world);
    const heard: unknown[] = [];
    const hear = (what: unknown) => void heard.push(what);
    const [watch, list] = [new ListWatch(), { changed: hear, failed: hear }];
    mark();
    await world.drive(watch.listen(app, list, "customer", ["shown"]));
    await back(way);
    watch.leave(list);
    expect(heard).toEqual([undefined, "shown"]);
  });

  test("a caller is told that its question was lost", async () => {
    await using world = createWorld();
    const { mark, back, advanceRevision } = await start(world);
    const handle = await world.drive(echo.delay(1));
    mark();
    await advanceRevision();
    const asked = codeOf(handle.ask(defineSignal("why"), undefined));
    await world.clock.advance(10);
    await back(way);
    expect(await world.drive(asked)).toBe("HISTORY_LOST");
  });

  test("a caller is told that the value for a callback may be lost", async () => {
    await using world = createWorld();
    let token = "";
    const approve = defineTask({
      name: "approve",
      async run(_: undefined, ctx) {
        const approval = await ctx.callback("approval", { timeout: "1d" });
        ({ token } = approval);
        return approval.result();
      },
    });
    const { app, mark, back } = await start(world, approve);
    const worker = app.createWorker({ awake: 0 });
    await world.drive(worker.start());
    const handle = await world.drive(approve.delay(undefined));
    await world.until(() => token !== "");
    await world.drive(worker.stop());
    mark();
    const completed = codeOf(app.callbacks.complete(token, "yes"));
    await world.clock.advance(10);
    await back(way);
    expect(await world.drive(completed)).toBe("HISTORY_LOST");
    await world.drive(app.createWorker().start());
    await world.drive(app.callbacks.complete(token, "yes"));
    expect(await world.drive(handle.result())).toBe("yes");
  });

  test("a log goes on with the lines that replace the lost ones", async () => {
    await using world = createWorld();
    const go = defineSignal<string>("go");
    const talk = defineTask({
      name: "talk",
      async run(_: undefined, ctx) {
        await ctx.step("greet", () => ctx.log("hello"));
        const word = await ctx.waitFor(go);
        await ctx.step("repeat", () => ctx.log(`${word}`));
        if (word === "lost") await ctx.waitFor(defineSignal("never"));
      },
    });
    const { decorate, mark, back } = restorable(world);
    const app = await world.app([talk], { decorate });
    await world.drive(app.createWorker({ drain: 0 }).start());
    const handle = await world.drive(talk.delay(undefined));
    const texts: string[] = [];
    const following = (async () => {
      for await (const line of app.tasks.followLog(handle.id)) texts.push(line.text);
    })();
    await world.clock.advance(10_000);
    mark();
    await world.drive(handle.signal(go, "lost"));
    await world.clock.advance(10_000);
    await back(way);
    await world.drive(handle.signal(go, "kept"));
    await world.drive(following);
    expect(texts).toEqual(["hello", "lost", "kept"]);
  });

  test("a producer goes on, and stores a lost limit again", async () => {
    await using world = createWorld();
    const { app, mark, back, advanceRevision } = await start(world);
    const options = { limit: { running: 2, across: "printer" }, unique: "one" };
    mark();
    await advanceRevision();
    await world.drive(echo.delay(1, options));
    await back(way);
    await world.clock.advance(60_000);
    expect(await world.drive(echo.delay(1, options))).toMatchObject({ created: true });
    expect(await world.store.get("limit/printer")).toBeDefined();
    expect((await app.tasks.list()).items).toHaveLength(1);
  });
});

describe("after a restore of a user's own store", () => {
  class OwnStore extends PassingStore {
    override get epochs() {
      return undefined;
    }

    override get hasLosslessWatches() {
      return false;
    }
  }

  async function startOwn(world: World) {
    const { decorate, mark, back } = restorable(world);
    const app = await world.app([echo], { decorate: (store) => new OwnStore(decorate(store)) });
    const handle = await world.drive(echo.delay(1));
    mark();
    for (let count = 0; count < 100; count += 1) await app.tasks.enqueue("unknown", count);
    return { app, handle, back: () => back({ repeats: true }) };
  }

  test("the watch of a task starts afresh", async () => {
    await using world = createWorld();
    const { handle, back } = await startOwn(world);
    await handle.setPriority(1);
    const views = handle.watch()[Symbol.asyncIterator]();
    expect((await views.next()).value).toMatchObject({ priority: 1 });
    const next = views.next();
    await world.clock.settle();
    await back();
    expect((await world.drive(next)).value).toMatchObject({ priority: 5 });
    await views.return?.();
  });

  test("a log is followed to the task's end", async () => {
    await using world = createWorld();
    const { app, handle, back } = await startOwn(world);
    const end = app.tasks.followLog(handle.id).next();
    await world.clock.settle();
    await back();
    await world.drive(app.createWorker().start());
    expect(await world.drive(end)).toMatchObject({ done: true });
  });
});

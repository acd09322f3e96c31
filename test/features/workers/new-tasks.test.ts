/** Tasks that a worker of the enqueuing process takes in the commit that creates them. */
import { expect, test } from "vitest";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import type { RangeOptions, Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { shardOf, shardPrefix } from "../../../src/task/keys/ready-keys.ts";
import { holdStore } from "../../support/held-store.ts";
import { TroubledStore, troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

async function start(world: World, decorate?: (store: Store) => Store) {
  const ran: string[] = [];
  const work = defineTask({
    name: "work",
    run: async (ms: number, { id }) => {
      ran.push(id);
      await world.clock.sleep(ms);
    },
  });
  const app = await world.app([work], decorate && { decorate });
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  await world.clock.advance(1_000);
  return { app, worker, work, ran };
}

/** Replaces the answer to the first commit that creates and takes the task `t`. */
function answering(answer: (commit: () => Promise<unknown>) => Promise<never>) {
  let isFirst = true;
  return (store: Store): Store => {
    const commit = (parts: readonly Part[]) => {
      const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
      const isIt = isFirst && keys.includes("task/t#spec") && keys.includes("task/t#state");
      if (!isIt) return store.commit(parts);
      isFirst = false;
      return answer(() => store.commit(parts));
    };
    return new Proxy(store, {
      get: (target, name) => {
        const member = Reflect.get(target, name, target);
        if (name === "commit") return commit;
        return typeof member === "function" ? member.bind(target) : member;
      },
    });
  };
}

test("new tasks: a free worker begins one after a single commit, and the next in its turn", async () => {
  await using world = createWorld();
  const { work, ran, app } = await start(world);
  const before = world.storage.revision;
  await work.delay(1_000, { id: "a" });
  await world.clock.settle();
  expect(ran).toEqual(["a"]);
  expect(world.storage.revision).toBe(before + 1);
  // There is no slot for these.
  const others = await Promise.all(["b", "c"].map((id) => work.delay(0, { id })));
  expect((await app.tasks.get("b"))?.state).toBe("pending");
  await world.drive(Promise.all(others.map((each) => each.result())));
  expect(ran).toEqual(["a", "b", "c"]);
});

test.each([
  ["which was applied", true],
  ["which was lost", false],
])("new tasks: one runs once after a commit without an answer, %s", async (_, lands) => {
  await using world = createWorld();
  const silent = answering(async (commit) => {
    if (lands) await commit();
    throw new StoreUnavailableError("No answer.", "unknown");
  });
  const { work, ran, app } = await start(world, silent);
  await expect(work.delay(0, { id: "t" })).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  await work.delay(0, { id: "t" });
  await world.drive(app.tasks.handle("t").result());
  await world.clock.advance(60_000);
  expect(ran).toEqual(["t"]);
  // Its slot is free again.
  await world.drive((await work.delay(0)).result());
});

test("new tasks: an id that is taken makes no second one, and keeps no slot", async () => {
  await using world = createWorld();
  const { work, ran } = await start(world);
  for (let n = 0; n < 3; n += 1) await world.drive((await work.delay(0, { id: "t" })).result());
  expect(ran).toEqual(["t"]);
  await world.drive((await work.delay(0, { id: "u" })).result());
  expect(ran).toEqual(["t", "u"]);
});

test("new tasks: a worker that stops meanwhile still runs the one that it takes", async () => {
  await using world = createWorld();
  let stopped: Promise<void> | undefined;
  const slow = answering(async (commit) => {
    stopped = worker.stop();
    await world.clock.sleep(500);
    return (await commit()) as never;
  });
  const { worker, work, ran, app } = await start(world, slow);
  const handle = await world.drive(work.delay(100, { id: "t" }));
  await world.drive(stopped ?? Promise.resolve());
  expect(ran).toEqual(["t"]);
  expect((await app.tasks.handle(handle.id).state()).state).toBe("succeeded");
});

test("new tasks: the caller has its handle before the handler starts", async () => {
  await using world = createWorld();
  const { work, ran } = await start(world);
  await work.delay(0, { id: "t" });
  expect(ran).toEqual([]);
  await world.until(() => ran.length === 1);
});

test("new tasks: none passes those that its process has just put into the queue", async () => {
  await using world = createWorld();
  const held = holdStore(TroubledStore);
  const { work, ran } = await start(world, held.decorate);
  // Both are in one shard, whose watch lags.
  const id = [..."abcdefghijklmnop"].find((each) => shardOf(each) === shardOf("urgent")) as string;
  held.store.late = shardPrefix("default", shardOf(id));
  await work.delayMany([0], () => ({ id: "urgent", priority: 9 }));
  await work.delay(0, { id });
  held.store.late = undefined;
  await world.until(() => ran.length === 2);
  expect(ran).toEqual(["urgent", id]);
});

test("new tasks: none passes one whose shard's watch is behind that of another", async () => {
  await using world = createWorld();
  const held = holdStore(TroubledStore);
  const { work, ran } = await start(world, held.decorate);
  const isBeside = (id: string) => shardOf(id) === shardOf("first");
  const ids = [..."abcdefghijklmnop"];
  const [second, elsewhere] = [ids.find(isBeside), ids.find((id) => !isBeside(id))];
  held.store.late = shardPrefix("default", shardOf("first"));
  await work.delayMany([0, 0], (_, at) => ({ id: at === 0 ? elsewhere : "first" }));
  await world.clock.advance(10);
  await work.delay(0, { id: second });
  held.store.late = undefined;
  await world.until(() => ran.length === 3);
  expect(ran).toEqual([elsewhere, "first", second]);
});

test("new tasks: none passes those in a shard that has not been read yet", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const work = defineTask({ name: "work", run: (_: undefined, { id }) => void ran.push(id) });
  const producer = await world.app([], { beat: false });
  await producer.tasks.enqueue("work", undefined, { id: "urgent", priority: 9 });
  const slow = shardPrefix("default", shardOf("urgent"));
  class SlowShard extends PassingStore {
    override async range(range: KeyRange, options?: RangeOptions) {
      if (range.start === slow) await world.clock.sleep(2_000);
      return this.below.range(range, options);
    }
  }
  const app = await world.app([work], { decorate: (store) => new SlowShard(store) });
  await app.createWorker({ concurrency: 1 }).start();
  await world.clock.advance(500);
  await work.delay(undefined, { id: "t" });
  await world.until(() => ran.length === 2);
  expect(ran).toEqual(["urgent", "t"]);
});

test.each([
  ["could run them", "default", true],
  ["serves only another queue", "mail", false],
])("new tasks: beside a worker that %s", async (_, other, areQueued) => {
  await using world = createWorld();
  const work = defineTask({ name: "work", run: () => {} });
  const rival = (await world.app([work])).createWorker({ queues: [other] });
  const { app, store } = await troubledApp(world, [work]);
  await Promise.all([app.createWorker({ queues: ["default", "mail"] }).start(), rival.start()]);
  const isQueued = async (id: string) => {
    await world.clock.advance(1_000);
    await world.drive((await app.tasks.enqueue("work", undefined, { id })).result());
    const keys = store.commits.map(writtenKeys).find((each) => each.includes(`task/${id}#spec`));
    return keys?.some((key) => key.startsWith("ready/"));
  };
  expect(await isQueued("beside")).toBe(areQueued);
  await world.drive(rival.stop());
  expect(await isQueued("alone")).toBe(false);
});

test.each([
  ["was refused for its id", true],
  ["has run", false],
])("new tasks: a late copy of the commit takes nothing after the task %s", async (_, isTaken) => {
  await using world = createWorld();
  let lateCopy = async (): Promise<unknown> => undefined;
  const delayed = answering(async (commit) => {
    lateCopy = commit;
    throw new StoreUnavailableError("No answer.", "unknown");
  });
  const { work, app } = await start(world, (store) => createResolvingStore(delayed(store), world));
  if (isTaken) await work.delay(0, { id: "t", in: "1h" });
  await world.drive(work.delay(0, { id: "t" }));
  await world.clock.advance(1_000);
  expect(await app.tasks.remove("t")).toBe(true);
  expect(await lateCopy()).toMatchObject([{ applied: false }]);
  expect(await app.tasks.get("t")).toBeUndefined();
  await world.drive((await work.delay(0)).result());
});

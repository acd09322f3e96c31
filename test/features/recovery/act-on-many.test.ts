import { expect, test } from "vitest";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { PartResult, Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import type { ManyProgress } from "../../../src/task/query/act-on-many.ts";
import { FILTERS } from "../../../src/task/query/filter.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

test("many: a dry run says which, then all that fit are cancelled, also those that run", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 2, queues: ["mail"] }).start();
  const ids = Array.from({ length: 1_200 }, (_, n) => `m${String(n).padStart(4, "0")}`);
  await Promise.all(ids.map((id, n) => task.delay(n, { id, queue: "mail" })));
  await task.delay(0, { id: "other", queue: "other" });
  await world.until(() => calls.length === 2);
  const dry = await world.drive(app.tasks.cancelMany({ queue: "mail" }, { dryRun: true }));
  expect(dry).toMatchObject({ done: 1_200, skipped: 0, cursor: undefined });
  expect(dry.ids).toEqual(ids.slice(0, 1_000));
  expect((await app.tasks.list({ state: "cancelled" })).items).toEqual([]);
  const progress: ManyProgress[] = [];
  const report = app.tasks.cancelMany(
    { queue: "mail" },
    { reason: "relay is gone", grace: 0, onProgress: (each) => progress.push(each) },
  );
  expect(await world.drive(report)).toMatchObject({ done: 1_200, skipped: 0 });
  expect(progress.map(({ done }) => done)).toEqual([500, 1_000, 1_200]);
  await world.until(async () => (await app.queues.get("mail")).running === 0);
  const { items } = await app.tasks.list({ state: "cancelled", limit: 1_000 });
  expect(items).toHaveLength(1_000);
  expect(items[0]?.cancel?.reason).toBe("relay is gone");
  expect((await app.tasks.get("other"))?.state).toBe("pending");
});

test("many: what was interrupted goes on behind its cursor", async () => {
  await using world = createWorld();
  const app = await world.app();
  for (let n = 0; n < 9; n += 1) await app.tasks.enqueue("t", n, { id: `t${n}`, in: "1h" });
  const first = await app.tasks.editMany({ name: "t" }, { in: 0, priority: 9 }, { limit: 4 });
  expect(first).toEqual({ done: 4, skipped: 0, ids: ["t0", "t1", "t2", "t3"], cursor: "t3" });
  const { cursor = "" } = first;
  const second = await app.tasks.editMany({ name: "t" }, { in: 0, priority: 9 }, { cursor });
  expect(second.ids).toEqual(["t4", "t5", "t6", "t7", "t8"]);
  const { items } = await app.tasks.list();
  expect(items.every(({ state, priority }) => state === "pending" && priority === 9)).toBe(true);
  const stopped = AbortSignal.abort(new Error("enough"));
  await expect(app.tasks.removeMany({ prefix: "" }, { signal: stopped })).rejects.toThrow("enough");
});

test("many: by age and error; what runs cannot be removed and is counted", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const failing = defineTask({
    name: "failing",
    run: () => {
      throw Object.assign(new Error("no"), { code: "E_RELAY" });
    },
  });
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([failing, task]);
  await app.createWorker().start();
  await failing.delayMany([undefined, undefined]);
  await world.until(async () => (await app.tasks.list({ state: "failed" })).items.length === 2);
  await world.clock.advance(600_000);
  const late = await failing.delay();
  await world.drive(late.result().catch(() => {}));
  await task.delay(1, { id: "running" });
  await world.until(() => calls.length === 1);
  const old = { error: "E_RELAY", until: "5m" } as const;
  expect(await app.tasks.removeMany(old)).toMatchObject({ done: 2, skipped: 0 });
  expect(await app.tasks.removeMany({ state: ["failed", "running"] })).toMatchObject({
    done: 1,
    skipped: 1,
  });
  expect((await app.tasks.list()).items.map(({ id }) => id)).toEqual(["running"]);
});

/** Lets something happen just before the next commit. */
class SlowStore extends PassingStore {
  before: (() => Promise<unknown>) | undefined;

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const { before } = this;
    this.before = undefined;
    await before?.();
    return super.commit(parts);
  }
}

async function slowApp(world: World) {
  const stores: SlowStore[] = [];
  const decorate = (inner: Store) => {
    stores.push(new SlowStore(inner));
    return stores.at(-1) as Store;
  };
  const app = await world.app([], { decorate, beat: false });
  return { app, store: stores[0] as SlowStore };
}

test("many: what changes meanwhile is looked at again, and left alone if it fits no more", async () => {
  await using world = createWorld();
  const { app, store } = await slowApp(world);
  const other = await world.app([], { beat: false });
  await other.tasks.enqueue("t", 1, { id: "t" });
  store.before = () => other.tasks.edit("t", { input: 2 });
  expect(await app.tasks.editMany({ name: "t" }, { priority: 1 })).toMatchObject({ done: 1 });
  expect(await app.tasks.get("t")).toMatchObject({ input: 2, priority: 1 });
  store.before = () => other.tasks.cancel("t");
  const report = await app.tasks.editMany({ name: "t" }, { priority: 2 });
  expect(report).toMatchObject({ done: 0, skipped: 1 });
});

test("many: a forgotten filter does not mean all tasks", async () => {
  await using world = createWorld();
  const app = await world.app();
  await app.tasks.enqueue("t", 1);
  for (const filter of [{}, { roots: false }]) {
    await expect(app.tasks.cancelMany(filter)).rejects.toThrow('prefix: "" to select all');
    await expect(app.tasks.removeMany(filter)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  }
  await expect(app.tasks.removeMany({ limit: 1 } as never)).rejects.toThrow("no option");
  expect((await app.tasks.list()).items[0]?.state).toBe("pending");
});

test("many: times are meant as of the beginning, however long it takes", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { app, store } = await slowApp(world);
  const ids = Array.from({ length: 1_100 }, (_, n) => `t${n}`);
  await Promise.all(ids.map((id) => app.tasks.enqueue("t", 1, { id })));
  store.before = () => world.clock.advance(60_000);
  const report = await app.tasks.cancelMany({ name: "t", since: "10s" });
  expect(report).toMatchObject({ done: 1_100, skipped: 0, cursor: undefined });
});

test("many: one that cannot take the change is passed over, and a wrong change is refused first", async () => {
  await using world = createWorld();
  const app = await world.app();
  const long = `x${"y".repeat(180)}`;
  for (const id of ["a", "b", long]) await app.tasks.enqueue("t", 1, { id });
  await app.tasks.enqueue("t", 1, { id: "c", expiresIn: "1h" });
  const filter = { name: "t" };
  expect(await app.tasks.editMany(filter, { in: "2h" })).toMatchObject({ done: 3, skipped: 1 });
  await expect(
    app.tasks.editMany(filter, { priority: 99 }, { dryRun: true }),
  ).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  await app.tasks.cancel("a");
  const ended = { state: "cancelled" } as const;
  expect(await app.tasks.cancelMany(ended)).toMatchObject({ done: 0, skipped: 1 });
  expect(await app.tasks.cancelMany(ended, { dryRun: true })).toMatchObject({ done: 0 });
});

test("many: what came from a host whose clock is ahead fits, and what comes later does not", async () => {
  await using world = createWorld();
  const ahead = createWrongClock(world.clock);
  ahead.skewMs = 3_600_000;
  const app = await world.app();
  const other = await world.app([], { clock: ahead });
  for (let n = 0; n < 3; n += 1) {
    await app.tasks.enqueue("t", n, { id: `here-${n}` });
    await other.tasks.enqueue("t", n, { id: `there-${n}` });
  }
  const ids = ["here-0", "here-1", "here-2", "there-0", "there-1", "there-2"];
  expect((await app.tasks.editMany({ name: "t" }, { priority: 1 })).ids).toEqual(ids);
  const input = { name: "t", state: "pending" } as const;
  // Another input writes the spec anew, and the task is as old as before.
  await app.tasks.edit("there-2", { input: "other" });
  const late = { onProgress: () => void app.tasks.enqueue("t", 9, { id: "z-late" }) };
  expect((await app.tasks.cancelMany(input, late)).ids).toEqual(ids);
  await expect.poll(async () => (await app.tasks.get("z-late"))?.state).toBe("pending");
  expect((await app.tasks.retryMany({ state: "cancelled" })).ids).toEqual(ids);
  expect((await app.tasks.removeMany({ state: "pending" }, { dryRun: true })).done).toBe(7);
});

test("many: a removal takes only ended tasks, unless it names other states", async () => {
  await using world = createWorld();
  const { tasks } = await world.app();
  await tasks.enqueue("t", 1, { id: "pending" });
  await tasks.enqueue("t", 2, { id: "scheduled", in: "30d" });
  await (await tasks.enqueue("t", 3, { id: "cancelled" })).cancel();
  const removed = await tasks.removeMany({ until: 0 });
  expect(removed).toMatchObject({ ids: ["cancelled"], skipped: 0 });
  const waiting = await tasks.removeMany({ state: ["pending", "scheduled"] });
  expect(waiting.ids).toEqual(["pending", "scheduled"]);
});

test.each(FILTERS)("many: an undefined %s changes nothing", async (field) => {
  await using world = createWorld();
  const { tasks } = await world.app();
  const { revision } = await tasks.enqueue("t", 1);
  const filter = { name: "t", queue: "default", [field]: undefined };
  for (const change of [
    () => tasks.cancelMany(filter),
    () => tasks.cancelMany(filter, { undo: false }),
    () => tasks.editMany(filter, { priority: 1 }),
    () => tasks.removeMany({ state: "pending", ...filter }),
    () => tasks.retryMany(filter),
    () => tasks.retryMany(filter, { acceptCode: true }),
  ]) {
    await expect(change()).rejects.toThrow(`${field} is undefined`);
  }
  // A list may leave any field open, except for the tag.
  const listed = await tasks.list(field === "tag" ? {} : filter);
  expect(listed.items).toMatchObject([{ revision }]);
});

test("many: an undefined cursor or limit is no part of the filter", async () => {
  await using world = createWorld();
  const { tasks } = await world.app();
  await tasks.enqueue("t", 1, { id: "a" });
  const page = { cursor: undefined, limit: undefined } as object;
  expect((await tasks.cancelMany({ prefix: "" }, page)).ids).toEqual(["a"]);
  expect((await tasks.retryMany({ prefix: "", state: "cancelled", ...page })).ids).toEqual(["a"]);
});

/** A backlog of requests holds up only its own keys, and a call waits while it shrinks. */
import { expect, test } from "vitest";
import { Database } from "../../../sim/requests/database.ts";
import { defineTask } from "../../../src/index.ts";
import { REQUEST_PREFIX, type StoreInbox } from "../../../src/store/inbox.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { createWorld } from "../../support/world.ts";

const debounced = (key: string) => ({ debounce: { key, wait: "1h" } }) as const;

/** An app whose searches find 4 requests at most, and which takes 0.5 s for each commit of one. */
async function open() {
  const world = createWorld();
  const database = new Database(world.storage, { intake: 16, found: 4, large: 50 });
  const hooks = { commitMs: 500, beforeRequest: (_parts: readonly Part[]) => {} };
  const requests: StoreInbox["requests"] = {
    isUsed: true,
    isWaiting: async () => database.waiting().length > 0,
    search: async (filter) => database.search(filter),
    momentIn: () => expect.unreachable(),
    behindLarge: async () => [],
    takeIn: async () => void database.takeIn(),
    takeInAhead: async (rows) => void database.takeIn(rows.map(({ number }) => number)),
  };
  class SlowStore extends PassingStore {
    override get inbox() {
      return { requests, pending: () => undefined } as unknown as StoreInbox;
    }
    override async commit(parts: readonly Part[]) {
      const consumes = ({ writes }: Part) =>
        writes.some(({ key }) => key.startsWith(REQUEST_PREFIX));
      if (!parts.some(consumes)) return this.below.commit(parts);
      hooks.beforeRequest(parts);
      await world.clock.sleep(hooks.commitMs);
      return this.below.commit(parts);
    }
  }
  const sync = defineTask({ name: "sync", run: (_input: unknown) => {} });
  const app = await world.app([sync], { decorate: (store) => new SlowStore(store) });
  let count = 0;
  /** Commits a transaction with a request for each key. */
  const commit = (...keys: string[]) => {
    const tx = database.begin();
    for (const key of keys) {
      count += 1;
      const call = { op: "enqueue", id: `r${count}`, at: world.clock.now(), name: "sync" };
      const value = JSON.stringify({ ...call, sql: { input: count }, options: debounced(key) });
      database.leaveRequest(tx, call.id, Buffer.from(value));
    }
    database.commit(tx);
  };
  const backlog = (key: string) => {
    for (let n = 0; n < 20; n += 1) commit(key);
  };
  const left = () => database.waiting().length;
  const close = () => world[Symbol.asyncDispose]();
  return { world, app, sync, hooks, commit, backlog, left, [Symbol.asyncDispose]: close };
}

test("calls go on while their key's backlog shrinks, in order, and leave other keys", async () => {
  await using shop = await open();
  const { world, sync } = shop;
  shop.hooks.commitMs = 3_000;
  shop.backlog("other");
  shop.backlog("own");
  const began = world.clock.now();
  const calls = ["a", "b", "c"].map((input) => sync.delay(input, debounced("own")));
  await world.drive(Promise.all(calls));
  expect(world.clock.now() - began).toBeGreaterThan(10_000);
  expect(shop.left()).toBe(20);
  expect((await world.drive(shop.app.tasks.get("r21")))?.input).toBe("c");
});

test("a cancel follows the whole backlog of its task's key", async () => {
  await using shop = await open();
  shop.backlog("own");
  await shop.world.drive(shop.app.tasks.cancel("r1"));
  expect(shop.left()).toBe(0);
  const task = await shop.world.drive(shop.app.tasks.get("r1"));
  expect(task).toMatchObject({ state: "cancelled", input: 20 });
});

test("a call fails 5 s after the last progress", async () => {
  await using shop = await open();
  const { world } = shop;
  shop.backlog("own");
  let stuckAt: number | undefined;
  shop.hooks.beforeRequest = () => {
    if (shop.left() > 10) return;
    stuckAt ??= world.clock.now();
    throw new StoreUnavailableError("No answer.", "no");
  };
  const call = world.drive(shop.sync.delay("late", debounced("own")));
  await expect(call).rejects.toMatchObject({ code: "STORE_BUSY", applied: "no" });
  expect(Math.floor((world.clock.now() - Number(stuckAt)) / 1_000)).toBe(5);
});

test("a call does not wait for requests that keep coming", async () => {
  await using shop = await open();
  shop.backlog("own");
  shop.hooks.beforeRequest = () => shop.commit("own", "own");
  const task = await shop.world.drive(shop.sync.delay("direct", debounced("own")));
  expect((await shop.world.drive(task.state())).input).toBe("direct");
});

test("an earlier request of the same transaction brings no later ones of its key along", async () => {
  await using shop = await open();
  shop.commit("other", "own");
  shop.backlog("other");
  await shop.world.drive(shop.sync.delay("direct", debounced("own")));
  expect(shop.left()).toBe(20);
});

test("a bulk operation carries out only the requests that match, and no later ones", async () => {
  await using shop = await open();
  const { world, app } = shop;
  shop.commit("own");
  shop.commit("other");
  for (const filter of [{ name: "mail" }, { queue: "mail" }, { tag: "a" }, { prefix: "x" }]) {
    expect((await world.drive(app.tasks.cancelMany(filter))).done).toBe(0);
  }
  expect(shop.left()).toBe(2);
  expect((await world.drive(app.tasks.cancelMany({ prefix: "r1" }))).ids).toEqual(["r1"]);
  expect(shop.left()).toBe(1);
  shop.hooks.beforeRequest = () => shop.commit("later");
  expect((await world.drive(app.tasks.cancelMany({ name: "sync" }))).ids).toEqual(["r2"]);
});

test("a bulk operation reports a stuck request, and deletes it only if it surely matches", async () => {
  await using shop = await open();
  const { drive } = shop.world;
  const { tasks } = shop.app;
  shop.commit("own");
  shop.hooks.beforeRequest = (parts) => {
    const createsTask = parts.some(({ writes }) => writes.some(({ key }) => key.endsWith("#spec")));
    if (createsTask) throw new StoreUnavailableError("No answer.", "no");
  };
  const filter = { name: "sync" };
  const skipped = { done: 0, skipped: 1 };
  expect(await drive(tasks.editMany(filter, { priority: 9 }))).toMatchObject(skipped);
  expect(await drive(tasks.cancelMany({ ...filter, state: "pending" }))).toMatchObject(skipped);
  expect(await drive(tasks.removeMany({ ...filter, state: "failed" }))).toMatchObject({
    skipped: 0,
  });
  expect(await drive(tasks.cancelMany(filter, { dryRun: true }))).toMatchObject({ done: 1 });
  expect(shop.left()).toBe(1);
  expect(await drive(tasks.cancelMany(filter))).toMatchObject({ done: 1, skipped: 0, ids: ["r1"] });
  expect(shop.left()).toBe(0);
});

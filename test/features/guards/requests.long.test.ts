// Races of calls in a user's transaction, on a real PostgreSQL. See contributing/guards.md.
import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { type AppOptions, createApp, defineTask } from "../../../src/index.ts";
import { REQUEST_PREFIX } from "../../../src/store/inbox.ts";
import { type Guard, guardHolds } from "../../../src/store/part.ts";
import { countIn, prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { removeTask } from "../../../src/task/removal/remove-task.ts";
import { connect } from "../../stores/postgres/support.ts";
import { CommitHolds, deleting, putting } from "../../support/commit-holds.ts";
import { guardCounter } from "../../support/guard-counter.ts";
import { newStoreIn, openDriverAt, postgresForFile } from "../../support/postgres-harness.ts";

const server = postgresForFile();
const codec = encrypt({ keys: [Buffer.alloc(32).toString("base64")] });

/** Counts and removes guards as on the memory store. After a refusal, it reads their keys. */
function counted(store: Store): Store {
  const commit = store.commit.bind(store);
  const holds = async (guard: Guard) =>
    guard.key === REQUEST_PREFIX
      ? !store.inbox?.requests?.isUsed
      : guardHolds(guard, await store.get(guard.key));
  store.commit = async (sent) => {
    const parts = guardCounter.withoutRemoved(sent);
    const results = await commit(parts);
    for (const { guards } of parts.filter((_, index) => !results[index]?.applied)) {
      const held = await Promise.all(guards.map(holds));
      guardCounter.noteRefusal(guards.filter((_, index) => !held[index]));
    }
    return results;
  };
  return store;
}

/** Two apps without workers. The commits of the first can be held. */
async function open(otherOptions: AppOptions = {}) {
  const url = newStoreIn(server().url);
  const holds = new CommitHolds({
    until: (isHeld) => expect.poll(isHeld).toBe(true),
    drive: (promise) => promise,
  });
  const tasks = () => [defineTask({ name: "sync", run: (input: unknown) => input })];
  const other = await createApp({ store: url, tasks: tasks(), logger: false, ...otherOptions });
  const store = holds.apply(counted(await openDriverAt(url)));
  const app = await createApp({ store, tasks: tasks(), logger: false });
  const client = await connect(url);
  const enqueueInSql = async (input: unknown, options: object): Promise<string> => {
    const text = `select ${/schema=(\w+)/.exec(url)?.[1]}.enqueue('sync', $1, $2) as id`;
    return (await client.query(text, [JSON.stringify(input), options])).rows[0].id;
  };
  const close = async () => {
    holds.releaseAll();
    await Promise.all([client.end(), app.close(), other.close()]);
    await store.close();
  };
  return { app, other, holds, enqueueInSql, [Symbol.asyncDispose]: close };
}

test("a store's first request is not overtaken by a later call", async () => {
  await using t = await open();
  const debounce = { key: "k", wait: "1h" } as const;
  const older = await t.enqueueInSql("older", { debounce });
  await t.app.tasks.enqueue("sync", "newer", { debounce });
  await t.other.tasks.edit(older, { priority: 9 });
  expect(await t.other.tasks.get(older)).toMatchObject({ id: older, input: "newer" });
});

test("a request that another process has carried out does not bring its removed task back", async () => {
  await using t = await open();
  const id = await t.enqueueInSql(1, {});
  const held = await t.holds.hold(deleting(REQUEST_PREFIX), () => t.app.tasks.cancel(id));
  expect(await t.other.tasks.remove(id)).toBe(true);
  await expect(held.release()).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  expect(await t.other.tasks.get(id)).toBeUndefined();
});

test("a throttled request leaves no alias of a task that is removed meanwhile", async () => {
  await using t = await open();
  const throttle = { key: "k", per: "1h" } as const;
  await t.other.tasks.enqueue("sync", 1, { throttle, id: "x" });
  await t.enqueueInSql(2, { throttle });
  const held = await t.holds.hold(putting("joined/"), () =>
    t.app.tasks.enqueue("sync", 3, { throttle }),
  );
  // As retention does: `tasks.remove` would carry out the request first.
  await removeTask(t.other.store, "x");
  await held.release();
  expect(await countIn(t.other.store, prefixRange("joined/"))).toBe(0);
  expect(await t.other.store.inbox?.requests?.isWaiting()).toBe(false);
});

test("a removal that loses a request to another process removes the task that it has become", async () => {
  // Only the other app has the codec, so only it can carry out the request.
  await using t = await open({ codec });
  await t.enqueueInSql(1, { id: "x" });
  const held = await t.holds.hold(deleting(REQUEST_PREFIX), () => t.app.tasks.remove("x"));
  await t.other.tasks.edit("x", { priority: 9 });
  expect(await held.release()).toBe(true);
  expect(await t.other.tasks.get("x")).toBeUndefined();
});

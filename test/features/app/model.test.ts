import { expect, test } from "vitest";
import { Backend, Broker, createApp, defineTask, type TakenTask } from "../../../src/index.ts";
import { WORKERS_RANGE } from "../../../src/task/keys/keyspace.ts";
import { createWorld } from "../../support/world.ts";

function open() {
  const format = defineTask({ name: "format", queue: "disks", run: (device: string) => device });
  return createApp({ store: "memory:", tasks: [format], logger: false });
}

test("broker: it enqueues with the task's defaults, and updates, lists and removes", async () => {
  await using app = await open();
  const { id } = await app.broker.enqueue("format", "sda", { priority: 2 });
  expect(await app.tasks.get(id)).toMatchObject({ input: "sda", queue: "disks", priority: 2 });
  await app.broker.update(id, { priority: 9 });
  expect((await app.broker.list({ queue: "disks" })).tasks).toMatchObject([{ id, priority: 9 }]);
  expect([await app.broker.remove(id), await app.broker.remove(id)]).toEqual([true, false]);
  expect((await app.broker.list()).tasks).toEqual([]);
});

test("broker: dequeue takes a task, while get only reads it", async () => {
  await using app = await open();
  const handle = await app.broker.enqueue("format", "sda");
  expect(await app.backend.get(handle.id)).toMatchObject({ state: "pending" });
  const taken = await app.broker.dequeue(handle.id);
  expect(await app.backend.get(handle.id)).toMatchObject({ state: "running" });
  expect(await app.broker.dequeue(handle.id)).toBeUndefined();
  await taken?.succeed("done");
  expect((await app.backend.get(handle.id))?.result).toBe("done");
});

test("backend: only the holder of a task updates its progress", async () => {
  await using app = await open();
  const { id } = await app.broker.enqueue("format", "sda");
  const earlier = (await app.broker.dequeue(id)) as TakenTask;
  await earlier.release();
  const holder = (await app.broker.dequeue(id)) as TakenTask;
  await app.backend.update(holder, { percent: 40 });
  await app.backend.update(holder, { advance: 20 });
  const stale = app.backend.update(earlier, { percent: 1 });
  await expect(stale).rejects.toMatchObject({ code: "ATTEMPT_STALE" });
  expect((await app.backend.get(id))?.progress?.percent).toBe(60);
});

test("backend: it lists and watches by prefix, and removes", async () => {
  await using app = await open();
  const { revision } = await app.backend.list();
  for (const id of ["node-6/a", "node-7/a"]) await app.broker.enqueue("format", "sda", { id });
  const prefix = "node-7/";
  expect((await app.backend.list({ prefix })).tasks).toMatchObject([{ id: "node-7/a" }]);
  const changes = app.backend.watch({ prefix, after: revision });
  expect((await changes.next()).value).toMatchObject({ id: "node-7/a" });
  await changes.return();
  expect(await app.backend.remove("node-7/a")).toBe(true);
  expect(await app.backend.get("node-7/a")).toBeUndefined();
});

test.each([
  ["app.broker", Broker],
  ["app.backend", Backend],
])("model: a call of the constructor says to use %s", (member, part) => {
  const error = { code: "INVALID_OPTIONS", message: expect.stringContaining(`use ${member}.`) };
  for (const args of [[], ["memory:"], [{ store: "memory:" }], ["memory:", {}], [null, null]]) {
    expect(() => Reflect.construct(part, args)).toThrow(expect.objectContaining(error));
  }
});

test("model: Broker and Backend have only the methods of the model", () => {
  const methodsOf = ({ prototype }: { prototype: object }) =>
    Object.getOwnPropertyNames(prototype).slice(1);
  expect([Broker, Backend].map(methodsOf)).toEqual([
    ["enqueue", "dequeue", "update", "remove", "list"],
    ["get", "watch", "remove", "list", "update"],
  ]);
});

test.each(["dies", "closes its app"])("broker: atMostOnce holds if the holder %s", async (end) => {
  await using world = createWorld();
  const format = defineTask({ name: "format", atMostOnce: true, run: () => "again" });
  const holder = await world.app([format]);
  const other = await world.app([format]);
  const handle = await format.delay(undefined);
  await (await holder.broker.dequeue(handle.id))?.release();
  expect(await holder.broker.dequeue(handle.id)).toBeDefined();
  const [session] = (await world.store.range(WORKERS_RANGE)).entries;
  await world.drive(end === "dies" ? world.store.revoke(String(session?.lease)) : holder.close());
  await other.createWorker().start();
  await world.drive(handle.settle());
  expect(await handle.state()).toMatchObject({
    state: "failed",
    error: { code: "OUTCOME_UNKNOWN" },
  });
});

test("backend: update says that an id is not enough", async () => {
  await using app = await open();
  await expect(app.backend.update("a" as never, { percent: 1 })).rejects.toThrow("broker.dequeue");
});

import { expect, test } from "vitest";
import { deleteRange } from "../../../src/store/delete-range.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { WORKERS_RANGE, workerKey } from "../../../src/task/keys/keyspace.ts";
import { noteEvents } from "../../support/events.ts";
import { defineHeldTask, defineQuickTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

test("emptied store: who waits is told, and workers and Beat go on with what comes next", async () => {
  await using world = createWorld();
  const held = defineHeldTask("held");
  const quick = defineQuickTask("quick");
  const app = await world.app([held.task, quick]);
  const worker = app.createWorker();
  await worker.start();
  const running = await held.task.delay();
  await world.until(() => held.calls.length === 1);
  const told = running.result().catch((error: unknown) => error);

  using lost = noteEvents("etask:worker:lease-lost");
  const before = worker.id ?? "";
  await deleteRange(world.store, prefixRange(""));

  expect(await world.drive(told)).toMatchObject({ code: "TASK_NOT_FOUND" });
  await world.until(() => worker.id !== before);
  expect(lost.seen).toEqual([{ worker: before, running: 1 }]);
  expect(held.calls[0]?.ctx.signal.aborted).toBe(true);
  const startedAt = world.clock.now();
  const next = [await quick.delay({ n: 1 }), await quick.delay({ n: 2 }, { in: "1m" })];
  await world.drive(Promise.all(next.map((handle) => handle.result())));
  expect(world.clock.now() - startedAt).toBeLessThan(70_000);
  const { entries } = await world.store.range(WORKERS_RANGE);
  const keys = entries.map(({ key }) => key);
  expect(keys).toContain(workerKey(worker.id ?? ""));
  expect(keys).not.toContain(workerKey(before));
  held.calls[0]?.end.resolve(undefined);
});

test("emptied store: a worker whose key is deleted takes tasks again at once", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  await app.createWorker({ leaseTtl: "30s" }).start();
  await world.clock.advance(1_000);
  await deleteRange(world.store, WORKERS_RANGE);
  const deletedAt = world.clock.now();
  await world.drive((await quick.delay({ n: 1 })).result());
  expect(world.clock.now() - deletedAt).toBeLessThan(2_000);
});

test("emptied store: a manual take succeeds after the key of an earlier one is deleted", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  const [first, second] = [await quick.delay({ n: 1 }), await quick.delay({ n: 2 })];
  await world.drive(app.tasks.take(first.id));
  await deleteRange(world.store, WORKERS_RANGE);
  expect(await world.drive(app.tasks.take(second.id))).toMatchObject({ id: second.id });
});

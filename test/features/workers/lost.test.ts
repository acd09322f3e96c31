import { expect, test } from "vitest";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

test("lost workers: one that dies leaves its name and its tasks", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const { worker, kill } = await startMortalWorker(world, [task], { name: "media-1" });
  const app = await world.app([task]);
  const handles = await task.delayMany([1, 2]);
  await world.until(() => calls.length === 2);
  expect(worker.id).toMatch(/^media-1\.[0-9a-f]{16}$/);
  const { items: live } = await app.workers.list();
  expect(live).toMatchObject([{ id: worker.id, name: "media-1", running: 2 }]);
  expect((await app.workers.lost()).items).toEqual([]);
  // One that stops in peace leaves nothing.
  const other = app.createWorker({ name: "media-2" });
  await world.drive(other.start());
  await kill();
  await world.until(() => calls.length === 4);
  const { items } = await app.workers.lost();
  expect(items).toEqual([
    {
      ...{ id: worker.id, name: "media-1", host: expect.any(String), pid: process.pid },
      ...{ at: expect.any(Date), count: 2, how: undefined },
      tasks: handles.map(({ id }) => id),
    },
  ]);
  for (const { end } of calls) end.resolve("done");
  for (const handle of handles) await world.drive(handle.settle());
  await world.drive(other.stop());
  expect((await app.workers.lost()).items).toHaveLength(1);
});

test("worker: a name has letters, digits and _ . -", async () => {
  await using world = createWorld();
  const app = await world.app([defineHeldTask("held").task]);
  expect(() => app.createWorker({ name: "media 1" })).toThrow(
    /^name must be 1 to 64 characters .* got "media 1"/,
  );
});

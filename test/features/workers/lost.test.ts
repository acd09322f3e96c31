import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { HistoryLostError } from "../../../src/store/store-errors.ts";
import { WORKERS_RANGE } from "../../../src/task/keys/keyspace.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { dropSessions } from "../../support/sessions.ts";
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

test("lost workers: tasks return within 2 s although their first rescuer is cut off", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const { kill } = await startMortalWorker(world, [task]);
  await task.delay(1);
  await world.until(() => calls.length === 1);
  const others = [];
  for (let count = 0; count < 8; count += 1) {
    others.push(await startMortalWorker(world, [task], { queues: ["other"] }));
  }
  // This one waits for as long as chance allows.
  const random = { ...world.random, next: () => 0.999 };
  const decorate = laggingStore(world, { ms: 10 });
  const app = await world.app([task], { beat: false, random, decorate });
  await world.drive(app.createWorker().start());
  for (const { cutOff } of others) cutOff();
  await kill();
  const lostAt = world.clock.now();
  await world.until(() => calls.length === 2);
  const waitedMs = world.clock.now() - lostAt;
  for (const { end } of calls) end.resolve("done");
  expect(waitedMs).toBeGreaterThanOrEqual(1_000);
  expect(waitedMs).toBeLessThan(2_000);
});

test("lost workers: one that came and went during a gap in the history is found at once", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const gap = Promise.withResolvers<void>();
  let isInGap = true;
  class StoreWithGap extends PassingStore {
    override async *watch(...[range, options]: Parameters<Store["watch"]>) {
      if (isInGap && range.start === WORKERS_RANGE.start) {
        await gap.promise;
        throw new HistoryLostError("The history is compacted.", 0);
      }
      yield* this.below.watch(range, options);
    }
  }
  const decorate = (store: Store) => new StoreWithGap(store);
  const app = await world.app([task], { beat: false, decorate });
  await world.drive(app.createWorker({ queues: ["other"] }).start());
  const { kill } = await startMortalWorker(world, [task]);
  const handle = await task.delay(1);
  await world.until(() => calls.length === 1);
  await world.drive(world.clock.sleep(2_000));
  await kill();
  isInGap = false;
  gap.resolve();
  await world.drive(world.clock.sleep(2_000));
  const state = (await world.drive(app.tasks.get(handle.id)))?.state;
  for (const { end } of calls) end.resolve("done");
  expect(state).toBe("pending");
});

test("lost workers: the store refuses the log of an attempt that has lost its task", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const options = { leaseTtl: "2m", concurrency: 1 } as const;
  const { worker, deafen } = await startMortalWorker(world, [task], options);
  const app = await world.app([task]);
  const handle = await task.delay(1);
  await world.until(() => calls.length === 1);
  await world.drive(app.createWorker().start());
  deafen();
  await dropSessions(world, worker.id);
  await world.until(() => calls.length === 2);
  expect(calls[0]?.ctx.signal.aborted).toBe(false);
  calls[1]?.ctx.log("from the holder");
  await world.clock.advance("1s");
  calls[0]?.ctx.log("from the lost attempt");
  await world.clock.advance("1s");
  const { lines } = await handle.log();
  for (const { end } of calls) end.resolve("done");
  expect(lines.map(({ text }) => text)).toEqual(["from the holder"]);
});

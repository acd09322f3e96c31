import { expect, test } from "vitest";
import { freePermits } from "../../../src/broker/moves/permits.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { readOr } from "../../../src/task/read/task-reader.ts";
import { decodePermit } from "../../../src/task/records/limit-record.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { dropSessions } from "../../support/sessions.ts";
import { createWorld, type World } from "../../support/world.ts";
import { permitsIn } from "./support.ts";

/** A task of which one runs at once, and whose handler heeds nothing. */
function deafTask({ clock }: World, order: string[], hard = 2_000) {
  return defineTask<number>({
    name: "deaf",
    limit: { running: 1 },
    timeout: { soft: hard / 2, hard },
    run: async (ms, { id }) => {
      order.push(id);
      await new Promise<void>((resolve) => clock.after(ms, resolve));
    },
  });
}

test("limits: a start counts for its time, also when its worker is gone", async () => {
  await using world = createWorld();
  const starts: number[] = [];
  const task = defineTask<void>({
    name: "call",
    limit: { starts: "1/5m" },
    run: () => void starts.push(world.clock.now()),
  });
  const app = await world.app([task]);
  const first = await task.delay();
  const taken = await world.drive(app.tasks.take(first.id));
  expect(taken).toBeDefined();
  const takenAt = world.clock.now();
  await dropSessions(world);
  await app.createWorker().start();
  await world.drive(first.result());
  expect((starts[0] ?? 0) - takenAt).toBeGreaterThanOrEqual(300_000);
});

test("limits: a permit comes back from a dead worker whose task is gone by then", async () => {
  await using world = createWorld();
  const order: string[] = [];
  const task = deafTask(world, order);
  const app = await world.app([task]);
  await app.createWorker().start();
  const first = await task.delay(3_600_000, { id: "first" });
  await world.until(async () => (await first.state()).state === "failed");
  expect(await world.drive(app.tasks.remove("first"))).toBe(true);
  expect(permitsIn(world)).toEqual(["permit/deaf/#0"]);
  const second = await task.delay(0, { id: "second" });
  await dropSessions(world);
  await world.drive(second.result());
  expect(order).toEqual(["first", "second"]);
});

test.each([
  ["timeout", "failed"],
  ["cancel", "cancelled"],
])(
  "limits: a crash frees the permit of a handler that has ignored its %s",
  async (cause, state) => {
    await using world = createWorld();
    const order: string[] = [];
    const task = deafTask(world, order, cause === "timeout" ? 2_000 : 600_000);
    const { kill } = await startMortalWorker(world, [task]);
    const app = await world.app([task]);
    const first = await app.tasks.enqueue("deaf", 600_000, { id: "first" });
    await world.until(() => order.length === 1);
    if (cause === "cancel") await world.drive(first.cancel());
    expect(await world.drive(first.settle())).toMatchObject({ state });
    await app.createWorker().start();
    await app.tasks.enqueue("deaf", 0, { id: "second" });
    await world.clock.advance(2_000);
    expect(order).toEqual(["first"]);
    await kill();
    await world.clock.advance(7_000);
    expect(order).toEqual(["first", "second"]);
  },
);

test("limits: a permit that is kept comes back from whoever ran the task last", async () => {
  await using world = createWorld();
  const order: string[] = [];
  const task = defineTask<number>({
    name: "step",
    limit: { unfinished: 1 },
    retry: { attempts: 2, delay: "1s" },
    timeout: { soft: "1s", hard: "2s" },
    run: async (ms, { id, attempt }) => {
      order.push(`${id}${attempt}`);
      if (id === "a" && attempt === 1) throw new Error("Not yet.");
      await new Promise<void>((resolve) => world.clock.after(ms, resolve));
    },
  });
  const apps = [await world.app([task]), await world.app([task])];
  const workers = apps.map((app) => app.createWorker());
  await workers[0]?.start();
  const first = await task.delay(10_000, { id: "a" });
  await world.until(() => order.length === 1);
  await world.drive(workers[0]?.stop() ?? Promise.reject());
  await workers[1]?.start();
  const second = await task.delay(0, { id: "b" });
  await world.until(async () => (await first.state()).state === "failed");
  expect(permitsIn(world)).toEqual(["permit/step/#0"]);
  await world.drive(second.result());
  expect(order).toEqual(["a1", "a2", "b1"]);
  await world.until(() => permitsIn(world).length === 0);
});

test("limits: a rescuer leaves a kept permit whose task is taken between its reads", async () => {
  await using world = createWorld();
  const task = defineTask<void>({
    name: "step",
    limit: { unfinished: 1 },
    retry: { attempts: 2, delay: "1s" },
    async run(_, { attempt, signal }) {
      if (attempt === 1) throw new Error("Not yet.");
      await world.clock.sleep(3_600_000, signal);
    },
  });
  const app = await world.app([task]);
  await app.createWorker().start();
  const handle = await task.delay();
  await world.until(async () => (await handle.state()).state === "scheduled");
  const keys = permitsIn(world);
  const entry = await app.store.get(keys[0] ?? "");
  const worker = (entry && readOr(entry, decodePermit))?.worker ?? "";

  let reads = 0;
  class SlowStore extends PassingStore {
    override async get(key: string) {
      reads += 1;
      if (reads === 2) await world.until(async () => (await handle.state()).state === "running");
      return this.below.get(key);
    }
  }
  const its = { id: handle.id, worker, since: entry?.modRevision ?? 0 };
  await freePermits(new SlowStore(app.store), its, keys);
  expect((await handle.state()).state).toBe("running");
  expect(permitsIn(world)).toEqual(["permit/step/#0"]);
});

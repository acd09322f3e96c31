import { expect, test } from "vitest";
import { chanceFor } from "../../../sim/engine/chance.ts";
import { compareLists } from "../../../sim/lists/list-check.ts";
import { defineTask, FinalError } from "../../../src/index.ts";
import { readScale } from "../../../src/probe/scale.ts";
import { del, put, type Write } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { failedKey } from "../../../src/task/keys/keyspace.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { formatOf } from "../../../src/task/records/task-format.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

async function writeAll({ store }: World, writes: readonly Write[]): Promise<void> {
  for (let from = 0; from < writes.length; from += 32) {
    await store.commit([{ guards: [], writes: writes.slice(from, from + 32) }]);
  }
}

const dueEntries = ({ storage }: World) => storage.range(prefixRange("due/2"), {}).entries;

test.each([3, 4])(
  "counts, layout %i: delayed tasks, retries, sleeping workflows and steps, as the lists have them",
  async (layout) => {
    await using world = createWorld();
    if (layout === 3) await useThirdLayout(world.store);
    const fail = (isFinal: boolean) => {
      throw isFinal ? new FinalError("never") : new Error("later");
    };
    const call = defineTask({ name: "call", retry: { attempts: 2, delay: "1d" }, run: fail });
    const flow = defineTask({
      name: "flow",
      run: (isFinal: boolean, ctx) => ctx.run(call, isFinal),
    });
    const app = await world.app([call, flow]);
    await app.createWorker().start();
    for (const isFinal of [true, false])
      await Promise.all([call.delay(isFinal), flow.delay(isFinal)]);
    const moved = await call.delay(true, { in: "1h" });
    await app.tasks.edit(moved.id, { queue: "other" });
    await world.clock.advance("1m");
    const exact = { scheduledExact: true, failedExact: true };
    const counts = { queue: "default", scheduled: 3, failed: 2, ...exact };
    expect(await app.queues.get("default")).toMatchObject(counts);
    expect(await app.queues.list()).toMatchObject([counts, { scheduled: 1, failed: 0, ...exact }]);
    expect((await app.tasks.list({ queue: "default", state: "scheduled" })).items).toHaveLength(3);
    expect((await app.tasks.failed({ queue: "default" })).items).toHaveLength(2);

    const checkCounts = async () => {
      const { store, clock, storage } = world;
      const at = { store, clock, revision: storage.revision };
      return (await compareLists({ ...at, chance: chanceFor(1, "counts"), filters: 0 })).findings;
    };
    expect(await checkCounts()).toEqual([]);
    const counted = prefixRange(layout === 3 ? "due/2" : "by/scheduled/");
    await writeAll(world, [del(world.storage.range(counted, {}).entries[0]?.key as string)]);
    expect((await checkCounts())[0]).toMatchObject({ invariant: "I19" });
  },
);

test("counts: exact beyond any bound, without reading a task", async () => {
  await using world = createWorld();
  const { app, store } = await troubledApp(world, [], { beat: false });
  await app.tasks.enqueueMany("n", Array(10_500).fill({}), { queue: "huge", in: "2h" });
  const letter = encodeRecord({ name: "n", reason: "error", attempt: 1 });
  const letters = Array.from({ length: 10_500 }, (_, n) => put(failedKey("huge", n, "f"), letter));
  await writeAll(world, [...letters, put("lane/failed/huge/n", new Uint8Array())]);
  await app.tasks.enqueue("n", 1, { queue: "small", in: "3h" });
  const before = store.entriesRead;
  const exact = { scheduledExact: true, failedExact: true };
  expect(await app.queues.list()).toMatchObject([
    { queue: "huge", scheduled: 10_500, failed: 10_500, ...exact },
    { queue: "small", scheduled: 1, failed: 0, ...exact },
  ]);
  expect(await app.queues.get("empty")).toMatchObject({ scheduled: 0, failed: 0, ...exact });
  expect(store.entriesRead - before).toBeLessThan(30);
});

test("counts: each queue with a scheduled or failed task is listed, and no former one", async () => {
  await using world = createWorld();
  const run = () => Promise.reject(new FinalError("never"));
  const app = await world.app([defineTask({ name: "n", run })]);
  const named = (prefix: string) => Array.from({ length: 60 }, (_, n) => `${prefix}-${n + 10}`);
  const [failing, later] = [named("failing"), named("later")];
  const worker = app.createWorker({ queues: ["*"] });
  await worker.start();
  for (const queue of [...failing, "former"]) await app.tasks.enqueue("n", 1, { queue });
  for (const queue of [...later, "former"]) await app.tasks.enqueue("n", 1, { queue, in: "2h" });
  await world.clock.advance("1m");
  await world.drive(worker.stop());
  const former = { queue: "former", state: ["failed", "scheduled"] } as const;
  expect(await app.tasks.removeMany(former)).toMatchObject({ done: 2 });
  expect((await app.queues.list()).map(({ queue }) => queue)).toEqual([...failing, ...later]);
});

test("counts, layout 3: reads are bounded, a small queue is not hidden, and a probe reads none", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { app, store } = await troubledApp(world, [], { beat: false });
  const [now, letter] = [world.clock.now(), { name: "n", reason: "error", attempt: 1 }];
  const writes = Array.from({ length: 40_000 }, (_, n) => {
    const task = { id: `t${n}`, name: "n", queue: "huge", priority: 5 };
    return [
      put(formatOf(task as never).dueKey(now + 7_200_000 + n, task.id), encodeRecord(task)),
      put(failedKey("huge", now - n, task.id), encodeRecord(letter)),
    ];
  });
  await writeAll(world, writes.flat());
  await writeAll(world, [put(failedKey("small", now, "f"), encodeRecord(letter))]);
  await app.tasks.enqueue("n", 1, { queue: "small", in: "2d" });
  const cost = async (read: () => Promise<unknown>) => {
    const [entries, reads] = [store.entriesRead, store.reads.length];
    await read();
    return { entries: store.entriesRead - entries, reads: store.reads.length - reads };
  };
  expect(await app.queues.list()).toMatchObject([
    { queue: "huge", scheduled: 10_000, scheduledExact: false, failed: 10_000, failedExact: false },
    { queue: "small", scheduled: 1, scheduledExact: false, failed: 1, failedExact: true },
  ]);
  for (const read of [() => app.queues.get("huge"), () => app.queues.list()]) {
    const { entries, reads } = await cost(read);
    expect(entries).toBeLessThan(26_000);
    expect(reads).toBeLessThan(300);
  }
  expect((await cost(() => readScale(app, "huge", now, undefined))).entries).toBeLessThan(10);
});

test("counts, layout 3: large inputs are read only for entries of 0.4.0, and only up to 8 MiB", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const app = await world.app([], { beat: false, payloadBytesMax: 1_000_000 });
  for (let n = 0; n < 12; n += 1) await app.tasks.enqueue("n", "x".repeat(990_000), { in: "1h" });
  expect(await app.queues.get("default")).toMatchObject({ scheduled: 12, scheduledExact: true });
  const older = dueEntries(world).map(({ key }) =>
    put(key, encodeRecord({ id: key.split("/").at(-1), name: "n" })),
  );
  await writeAll(world, older.slice(0, 3));
  expect(await app.queues.get("default")).toMatchObject({ scheduled: 12, scheduledExact: true });
  await writeAll(world, older);
  expect(await app.queues.get("default")).toMatchObject({ scheduled: 9, scheduledExact: false });
});

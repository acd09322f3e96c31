import { expect, test } from "vitest";
import { runSweeper, runWorkflowSweeper } from "../../../src/beat/sweeper.ts";
import { put } from "../../../src/store/part.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { DELETIONS_MAX } from "../../../src/task/removal/remove-tree.ts";
import { TroubledStore, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const RETENTION = { succeeded: "1m", failed: "1m" } as const;
const MINUTE = 60_000;

const leaf = defineTask({
  name: "leaf",
  run: (n: number, ctx) => {
    ctx.log(`leaf ${n}`);
    if (n < 0) throw new Error(`${n} is below 0`);
    return n;
  },
  retry: { attempts: 1 },
});

/** A step that is a function, then as many that are tasks as are asked for. */
const flow = defineTask({
  name: "flow",
  retention: RETENTION,
  run: async (count: number, ctx) => {
    await ctx.step("note", () => count);
    const inputs = Array.from({ length: count }, (_, n) => n);
    return count === 1 ? ctx.run(leaf, 1) : (await ctx.map(leaf, inputs)).count;
  },
});

/** Workflows in workflows; the innermost fails, and nobody reads its mail. */
const nested = defineTask({
  name: "nested",
  retention: RETENTION,
  retry: { attempts: 1 },
  run: async (depth: number, ctx): Promise<unknown> => {
    await ctx.run(flow, 3);
    return depth > 0 ? ctx.run(nested, depth - 1) : ctx.run(leaf, -1);
  },
});

const plain = defineTask({ name: "plain", retention: RETENTION, run: () => "done" });

/** Where all of that has ended, and nobody has swept. */
async function setup(world: World) {
  const app = await world.app([leaf, flow, nested, plain], { beat: false });
  const store = new TroubledStore(world.storage.open());
  const worker = app.createWorker({ concurrency: 50 });
  await worker.start();
  return {
    app,
    store,
    ended: async (handles: readonly { settle(): Promise<unknown> }[]) => {
      await world.drive(Promise.all(handles.map((handle) => handle.settle())));
      await world.drive(worker.stop());
      await world.clock.advance(3 * MINUTE);
    },
    /** Sweeps until `holds`. */
    sweep: async (run: typeof runSweeper, holds: () => boolean | Promise<boolean>) => {
      const ending = new AbortController();
      const running = run({ ...world, store }, ending.signal);
      const failed = running.catch((error: unknown) => error);
      await world.until(holds);
      ending.abort();
      return world.drive(failed);
    },
    /** What there is of tasks. */
    keys: () => {
      const { entries } = world.storage.range({ start: "", end: "~" }, { limit: 1_000 });
      const prefixes = /^(task|log|step|mail|bell|over|removing|expire|failed|deadline)\//;
      return entries.map(({ key }) => key).filter((key) => prefixes.test(key));
    },
  };
}

test("retention: small workflows cost three reads each, and share their commits", async () => {
  await using world = createWorld();
  const { store, ended, sweep, keys } = await setup(world);
  await ended(await flow.delayMany(Array.from({ length: 200 }, () => 1)));
  await sweep(runWorkflowSweeper, () => keys().length === 0);
  expect(store.commits.length).toBeLessThanOrEqual(200 / 10);
  expect(store.reads.length).toBeLessThanOrEqual(3 * 200 + 20);
  const writes = store.commits.flat().flatMap((part) => part.writes);
  // So it also works in a store that is full.
  expect(writes.filter(({ op }) => op !== "delete")).toEqual([]);
});

test("retention: no other task waits for workflows", async () => {
  await using world = createWorld();
  const { store, ended, sweep, keys } = await setup(world);
  const flows = await flow.delayMany([1, 1, 1]);
  await ended([...flows, ...(await plain.delayMany(Array.from({ length: 300 }, () => undefined)))]);
  const range = store.range.bind(store);
  store.range = (asked, options) =>
    flows.some(({ id }) => asked.start.includes(id))
      ? new Promise(() => {})
      : range(asked, options);
  const left = () => new Set(keys().flatMap((key) => /^task\/([^/#]+)/.exec(key)?.[1] ?? []));
  await sweep(runSweeper, () => left().size === flows.length);
  expect(left()).toEqual(new Set(flows.map(({ id }) => id)));
});

test.each([
  ["of some steps", () => flow.delay(30)],
  ["of more than a commit deletes", () => flow.delay(DELETIONS_MAX)],
  ["of workflows", () => nested.delay(2)],
  ["of many workflows", () => nested.delay(20)],
])("retention: of a workflow %s nothing is left", async (_, begin) => {
  await using world = createWorld();
  const { ended, sweep, keys, store } = await setup(world);
  await ended([await begin()]);
  expect(keys().length).toBeGreaterThan(30);
  await sweep(runWorkflowSweeper, () => keys().length === 0);
  for (const parts of store.commits) expect(writtenKeys(parts).length).toBeLessThanOrEqual(400);
});

test.each([1, 30, DELETIONS_MAX])(
  "retention: a workflow of %i that is retried while it is swept keeps its steps",
  async (count) => {
    await using world = createWorld();
    const { app, store, ended, sweep } = await setup(world);
    const handle = await flow.delay(count);
    await ended([handle]);
    const commit = store.commit.bind(store);
    let again = handle;
    let retried = false;
    store.commit = async (parts) => {
      if (!retried) again = await handle.retry();
      retried = true;
      return commit(parts);
    };
    await sweep(runWorkflowSweeper, () => retried);
    await world.clock.advance(10 * MINUTE);
    expect(await app.tasks.get(handle.id)).toMatchObject({ state: "pending", generation: 2 });
    await app.createWorker().start();
    expect(await world.drive(again.result())).toBe(count);
    // None of them ran once more.
    const { items } = await app.tasks.list({ prefix: `${handle.id}/`, limit: 1_000 });
    expect(items.map(({ attempt }) => attempt)).toEqual(items.map(() => 1));
    expect(items).toHaveLength(count);
  },
);

test.each([
  ["before the workflow itself", 25, 1],
  ["among its steps", DELETIONS_MAX, 2],
])("retention: who dies %s leaves something that the next one finishes", async (_, count, at) => {
  await using world = createWorld();
  const { store, ended, sweep, keys } = await setup(world);
  const handle = await flow.delay(count);
  await ended([handle]);
  const before = keys().length;
  store.trouble = () => {
    if (store.commits.length <= at) return undefined;
    return { at: "before", error: new StoreUnavailableError("The process died.", "no") };
  };
  const error = await sweep(runWorkflowSweeper, () => store.commits.length > at);
  expect(error).toBeInstanceOf(StoreUnavailableError);
  expect(keys().length).toBeLessThan(before);
  await expect(world.drive(handle.retry())).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  store.trouble = undefined;
  await sweep(runWorkflowSweeper, () => keys().length === 0);
});

test("retention: a workflow whose state an older version has written again goes, too", async () => {
  await using world = createWorld();
  const { store, ended, sweep, keys } = await setup(world);
  const handle = await flow.delay(1);
  await ended([handle]);
  const key = taskKey(handle.id, "state");
  const { value } = (await world.store.get(key)) ?? { value: new Uint8Array() };
  await world.store.commit([{ guards: [], writes: [put(key, value)] }]);
  await sweep(runWorkflowSweeper, () => keys().length === 0);
  expect(store.commits.length).toBeGreaterThan(1);
});

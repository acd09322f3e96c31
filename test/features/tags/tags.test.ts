import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import {
  again,
  type DelayOptions,
  defineSignal,
  defineTask,
  type Middleware,
} from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineIngest, INDEXES, idsOf, type Job, keysWith } from "./support.ts";

const [A, B] = [{ tenant: "a" }, { tenant: "b" }];
const MISMATCH = { code: "TAG_MISMATCH" };

test("tags: come from the definition, the call and middleware, also for a schedule", async () => {
  await using world = createWorld();
  const ingest = defineIngest();
  const middleware: Middleware[] = [{ enqueue: (_call, next) => next({}, { tags: ["eu"] }) }];
  const app = await world.app([ingest], { middleware });
  await app.createWorker().start();
  const task = await ingest.delay(A, { tags: ["order", "a"] });
  expect(await world.drive(task.result())).toEqual(["a", "order", "eu"]);
  await app.schedules.create("often", { task: ingest, input: B, every: "1s", tags: ["often"] });
  await world.until(async () => (await idsOf(app, "often")).length > 0);
  expect((await app.tasks.list({ tag: "b" })).items[0]?.tags).toEqual(["b", "often", "eu"]);
});

test("tags: steps inherit them, in maps, chunks and a canvas too, and a delay does not", async () => {
  await using world = createWorld();
  const ingest = defineIngest();
  const plain = defineTask({ name: "plain", run: (_: unknown, ctx) => ctx.tags });
  const toB = defineTask({ name: "toB", run: (): Job => B });
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => [
      await ctx.run(ingest, B, { tags: ["own"] }),
      ...(await (await ctx.map(ingest, [A, B], { as: "map" })).toArray()),
      ...(await (await ctx.map(plain, [1], { chunk: 2 })).toArray()),
      await ctx.step("delay", async () => (await plain.delay(1)).result()),
    ],
  });
  const app = await world.app([ingest, plain, toB, flow]);
  await app.createWorker({ awake: 0 }).start();
  const tags = [..."a2345678"];
  const task = await flow.delay(undefined, { tags });
  expect(await world.drive(task.result())).toEqual([
    [...tags, "b", "own"],
    tags,
    [...tags, "b"],
    tags,
    [],
  ]);
  expect(await idsOf(app, "a")).toEqual([task.id]);
  expect(await idsOf(app, "b")).toEqual([]);
  expect((await app.tasks.list({ roots: true })).items.map(({ name }) => name)).toEqual([
    "flow",
    "plain",
  ]);
  const canvas = await chain(toB, ingest).delay(undefined, { tags: ["c"] });
  expect(await world.drive(canvas.result())).toEqual(["c", "b"]);
});

test.each([1, 10_000])(
  "tags: a worker adds them to a task by name with %d bytes",
  async (bytes) => {
    await using world = createWorld();
    const producer = await world.app();
    const task = await producer.tasks.enqueue(
      "ingest",
      { ...A, data: "x".repeat(bytes) },
      { tags: ["order"] },
    );
    await (await world.app([defineIngest()])).createWorker().start();
    expect(await world.drive(task.result())).toEqual(["a", "order"]);
    for (const tag of ["a", "order"]) expect(await idsOf(producer, tag)).toEqual([task.id]);
  },
);

test.each<DelayOptions>([
  { id: "same" },
  { unique: "same" },
  { throttle: { key: "same", per: "1h" } },
  { debounce: { key: "same", wait: "1m" } },
])("tags: tenants do not mix by %j", async (options) => {
  await using world = createWorld();
  const ingest = defineIngest();
  const [app, byName] = [await world.app([ingest]), await world.app()];
  const { id } = await ingest.delay(A, { ...options, tags: ["first"] });
  await expect(ingest.delay(B, options)).rejects.toMatchObject(MISMATCH);
  await expect(ingest.delay(B, { ...options, tags: ["a"] })).rejects.toMatchObject(MISMATCH);
  await expect(ingest.delayMany([A, B], () => options)).rejects.toThrow("other tags");
  await expect(byName.tasks.enqueue("ingest", B, options)).rejects.toMatchObject(MISMATCH);
  expect((await byName.tasks.enqueue("ingest", A, { ...options, tags: ["a"] })).id).toBe(id);
  expect((await ingest.delay(A, { ...options, tags: ["second"] })).id).toBe(id);
  expect((await app.tasks.list({ tag: "a" })).items).toMatchObject([{ id, input: A }]);
  expect(await idsOf(app, "second")).toEqual(options.debounce ? [id] : []);
});

test("tags: an edit or a retry cannot move a task to another tenant", async () => {
  await using world = createWorld();
  const ingest = defineIngest();
  const [app, byName] = [await world.app([ingest]), await world.app()];
  const { id } = await ingest.delay(A);
  for (const { tasks } of [app, byName])
    await expect(tasks.edit(id, { input: B })).rejects.toMatchObject(MISMATCH);
  await ingest.delay(B);
  expect(
    await app.tasks.editMany({ name: "ingest" }, { input: { ...A, data: "new" } }),
  ).toMatchObject({ ids: [id], skipped: 1 });
  await app.tasks.cancel(id);
  await expect(app.tasks.retry(id, { input: B })).rejects.toMatchObject(MISMATCH);
  await app.tasks.retry(id, { input: A });
  expect(await idsOf(app, "a")).toEqual([id]);
});

test("tags: a task is listed once through its rounds and restarts", async () => {
  await using world = createWorld();
  const go = defineSignal<number>("go");
  const loop = defineTask({
    name: "loop",
    run: async (job: Job, ctx) => (job.data ? ctx.waitFor(go) : again({ ...job, data: "next" })),
    tags: ({ tenant }) => [tenant],
  });
  const app = await world.app([loop]);
  await app.createWorker().start();
  for (const tags of [["1"], [..."2345678"]]) {
    const task = await loop.signalOrStart(A, go, 1, { id: "l", tags });
    await world.drive(task.result());
    await expect(loop.signalOrStart(B, go, 1, { id: "l" })).rejects.toMatchObject(MISMATCH);
  }
  for (const tag of "a17") expect(await idsOf(app, tag)).toEqual(["l"]);
  await app.tasks.remove("l");
  expect(await keysWith(world.store, INDEXES)).toEqual([]);
});

test("tags: any text has its own list, newest first, on pages of any size", async () => {
  await using world = createWorld();
  const ingest = defineIngest();
  const app = await world.app([ingest]);
  const tags = [
    "a",
    "a/b",
    "a#",
    "A",
    " \n\0",
    "😀".repeat(200),
    `${"😀".repeat(199)}x`,
    "\ud800",
    "\ud801",
  ];
  const ids = new Map(tags.map((tag) => [tag, [] as string[]]));
  for (const idPrefix of "mza") {
    for (const tenant of tags) {
      for (const { id } of await ingest.delayMany([{ tenant }, { tenant }], { idPrefix }))
        ids.get(tenant)?.unshift(id);
    }
    await world.clock.advance(1);
  }
  for (const tag of tags)
    for (const limit of [1, 4, 100]) expect(await idsOf(app, tag, limit)).toEqual(ids.get(tag));
  expect((await app.tasks.list({ tag: "a", prefix: "z" })).items).toHaveLength(2);
});

test("tags: failed tasks, bulk operations and watches keep to the tag", async () => {
  await using world = createWorld();
  const ingest = defineIngest().derive({
    name: "fails",
    run: () => Promise.reject(new Error("no")),
  });
  const app = await world.app([ingest]);
  const { tasks } = app;
  const tag = "a";
  const { revision: after } = await tasks.list();
  const all = await ingest.delayMany([A, B, A, B]);
  const ids = await idsOf(app, tag);
  const { changes } = await tasks.changes({ tag, after });
  expect(changes.map(({ id, resumeAfter }) => [id, resumeAfter])).toEqual([
    [ids[1], after],
    [ids[0], after + 1],
  ]);
  const worker = app.createWorker();
  await worker.start();
  await world.drive(Promise.all(all.map((task) => task.settle())));
  await world.drive(worker.stop());
  expect((await tasks.failed({ tag })).items.map(({ id }) => id)).toEqual(ids);
  const first = await tasks.retryMany({ tag, limit: 1 });
  const rest = await tasks.retryMany({ tag, cursor: first.cursor as string });
  expect([...first.ids, ...rest.ids]).toEqual(ids);
  const { cursor = "" } = await tasks.cancelMany({ tag }, { limit: 1 });
  expect((await tasks.cancelMany({ tag }, { cursor })).ids).toEqual([ids[1]]);
  const watch = tasks.watch({ tag, after: (await tasks.list()).revision });
  expect((await tasks.removeMany({ tag: "b" })).done).toBe(2);
  expect((await tasks.removeMany({ tag })).ids).toEqual(ids);
  expect((await watch.next()).value).toMatchObject({ id: ids[0], kind: "removed" });
  await watch.return();
});

test("tags: bad ones are refused with their cause, and nothing is written", async () => {
  await using world = createWorld();
  const ingest = defineIngest();
  const { tasks } = await world.app([ingest]);
  const refused: [unknown, string][] = [
    [[..."12345678"], 'got 9, and the ninth is "8"'],
    [["x", 7], "tags[1] must be a string"],
    [[""], "tags[0] must be a string"],
    [["x".repeat(201)], "1 to 200 characters"],
    ["x", "tags must be a list"],
  ];
  for (const [tags, text] of refused)
    await expect(ingest.delay(A, { tags } as never)).rejects.toThrow(text);
  await expect(ingest.delay({} as never)).rejects.toThrow("tags[0] of task ingest");
  await expect(ingest.delay(null as never)).rejects.toThrow(
    "The tags function of task ingest threw",
  );
  expect(() => ingest.derive({ tags: [1] as never })).toThrow("tags[0]");
  const none = { tag: undefined, prefix: "" } as never;
  for (const verb of ["list", "failed", "cancelMany", "removeMany", "retryMany"] as const) {
    await expect(tasks[verb](none), verb).rejects.toThrow("tag is undefined");
  }
  await expect(tasks.watch(none).next()).rejects.toThrow("tag is undefined");
  await expect(tasks.removeMany({ roots: false })).rejects.toThrow("needs at least one");
  await expect(tasks.list({ tag: "a", cursor: "x" })).rejects.toThrow("cursor must come from");
  expect(await keysWith(world.store, /ingest/)).toEqual([]);
});

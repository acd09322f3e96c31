/** The worker applies a plain `unique` to calls that lack the definition. */
import { expect, test } from "vitest";
import { runStatistician } from "../../../src/beat/statistician.ts";
import { deleteOldRuns } from "../../../src/broker/moves/unique-runs.ts";
import { encrypt } from "../../../src/codec/index.ts";
import {
  type DelayOptions,
  defineSignal,
  defineTask,
  FinalError,
  snooze,
  type TaskContext,
} from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { noteEvents } from "../../support/events.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

interface Invoice {
  key: string;
  tenant?: string;
}

const A: Invoice = { key: "a" };

async function setUp(definition = {}, appOptions = {}) {
  const world = createWorld();
  const sleep = (ms: number) => new Promise<void>((done) => void world.clock.after(ms, done));
  const script: (() => unknown)[] = [];
  const paid: string[] = [];
  const pay = defineTask({
    name: "pay",
    unique: ({ key }: Invoice) => key,
    async run({ key }: Invoice) {
      await sleep(1_000);
      return script.shift()?.() ?? `payment ${paid.push(key)}`;
    },
    ...definition,
  });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.run(pay, A, { unique: false }),
  });
  let store!: TroubledStore;
  const decorate = (below: Store) => {
    store = new TroubledStore(below);
    return store;
  };
  const producer = await world.app([], appOptions);
  const app = await world.app([pay, flow], { ...appOptions, decorate });
  return {
    world,
    app,
    store,
    producer,
    script,
    paid,
    wait: (ms: number) => world.drive(sleep(ms)),
    delay: (input = A, options?: DelayOptions) => world.drive(pay.delay(input, options)),
    byName: (input: unknown = A, options?: DelayOptions) =>
      world.drive(producer.tasks.enqueue("pay", input, options)),
    work: (concurrency = 10) => world.drive(app.createWorker({ concurrency }).start()),
    async replaceWorker() {
      store.away = true;
      await world.drive((await world.app([pay])).createWorker().start());
    },
    async ends(...tasks: { id: string }[]) {
      const ends = await world.drive(
        Promise.all(tasks.map(({ id }) => producer.tasks.handle(id).settle())),
      );
      return ends.map((end) => (end.state === "succeeded" ? end.result : end.state));
    },
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

const ONCE = ["payment 1", "payment 1"];
const TWICE = ["payment 1", "payment 2"];

test.each([
  {},
  { limit: { unfinished: 1 }, tags: ["money"] },
  { atMostOnce: true },
  { unique: { key: "all" } },
])("by name: two calls at once share a run, without a warning: %j", async (definition) => {
  await using t = await setUp(definition);
  using warnings = noteEvents("etask:task:options-missing");
  await t.work();
  expect(await t.ends(await t.byName(), await t.byName())).toEqual(ONCE);
  expect(warnings.seen).toEqual([]);
});

test.each([
  ["byName", "byName"],
  ["delay", "byName"],
  ["byName", "delay"],
] as const)("by name: %s and then %s share a run in a backlog with one slot", async (one, two) => {
  await using t = await setUp();
  const tasks = [await t[one](), await t[two]()];
  await t.work(1);
  expect(await t.ends(...tasks)).toEqual(ONCE);
});

test("by name: a running task holds its key, and why names it", async () => {
  await using t = await setUp();
  await t.work();
  const [first, second] = [await t.byName(), await t.byName()];
  await t.wait(500);
  expect((await t.delay()).id).toBe(first.id);
  expect(JSON.stringify(await t.world.drive(t.app.tasks.why(second.id)))).toContain(first.id);
});

test("by name: 60 calls with 3 keys run 3 times on two workers", async () => {
  await using t = await setUp();
  const tasks = [];
  for (let n = 0; n < 60; n++) tasks.push(await t.byName({ key: `k${n % 3}` }));
  await Promise.all([t.work(), t.work()]);
  expect(new Set(await t.ends(...tasks)).size).toBe(3);
  expect(t.paid.sort()).toEqual(["k0", "k1", "k2"]);
});

test("by name: a key that is taken and freed during the worker's commit is noticed", async () => {
  await using t = await setUp({ retention: "10m" });
  await t.work();
  const takesKey = ({ writes }: Part) => writes.some(({ key }) => key === "unique/pay/a");
  const held = await t.world.hold(takesKey, () => t.byName());
  const other = await t.world.app([defineTask({ name: "pay", unique: "a", run: () => "first" })]);
  await t.world.drive(other.createWorker().start());
  const first = await t.world.drive(other.tasks.enqueue("pay", A, { queue: "default" }));
  const [result] = await t.ends(first);
  await held.release();
  const others = (await t.app.tasks.list()).items.filter(({ id }) => id !== first.id);
  expect(await t.ends(...others)).toEqual([result]);
});

test("by name: the result is shared under a codec", async () => {
  const codec = encrypt({ keys: [Buffer.alloc(32, 1).toString("base64")] });
  await using t = await setUp({}, { codec });
  await t.work();
  expect(await t.ends(await t.byName(), await t.byName())).toEqual(ONCE);
});

test("by name: a call after the success runs", async () => {
  await using t = await setUp();
  await t.work();
  expect([...(await t.ends(await t.byName())), ...(await t.ends(await t.byName()))]).toEqual(TWICE);
});

test.each([
  ["declines the key", {}, [{ unique: false }, { unique: false }]],
  ["has a key of its own", {}, [{ unique: "x" }, { unique: "y" }]],
  ["gets no key", { unique: () => undefined }, []],
  [
    "breaks the key function",
    { unique: ({ invoice }: { invoice: { id: string } }) => invoice.id },
    [],
  ],
  ["has an id that a fixed key names", { unique: "key" }, []],
] as const)("by name: a call that %s runs by itself", async (_, definition, options) => {
  await using t = await setUp(definition);
  await t.work();
  const tasks = [await t.byName(A, options[0]), await t.byName(A, options[1])];
  expect((await t.ends(...tasks)).sort()).toEqual(TWICE);
});

test.each([1, 10])("by name: tenants share no result with %d slots", async (slots) => {
  await using t = await setUp({ tags: ({ tenant }: Invoice) => [tenant] });
  const tasks = [await t.byName({ ...A, tenant: "acme" }), await t.byName({ ...A, tenant: "b" })];
  await t.work(slots);
  expect((await t.ends(...tasks)).sort()).toEqual(TWICE);
});

test.each([
  [1, {}],
  [10, {}],
  [1, { tags: ["export"] }],
  [10, { tags: ["export"] }],
])("by name: nor do tenants that the calls name, with %d slots and %j", async (slots, more) => {
  await using t = await setUp(more);
  for (const tenant of ["acme", "globex"]) await t.byName(A, { tags: [tenant] });
  await t.work(slots);
  await t.wait(5_000);
  expect(t.paid).toEqual(["a", "a"]);
});

test.each(["fails", "is cancelled", "loses its worker"])(
  "by name: if a task with atMostOnce %s, only a later call begins again",
  async (fate) => {
    await using t = await setUp({ atMostOnce: true });
    const [first, second] = [await t.delay(), await t.byName()];
    t.script.push(() => (fate === "fails" ? Promise.reject(new Error("No.")) : snooze("1d")));
    await t.work(1);
    await t.wait(500);
    if (fate === "is cancelled") await t.world.drive(t.app.tasks.cancel(first.id));
    if (fate === "loses its worker") await t.replaceWorker();
    expect([await t.ends(second), t.paid]).toEqual([["cancelled"], []]);
    expect(JSON.stringify(await t.producer.tasks.get(second.id))).toContain(first.id);
    expect(await t.ends(await t.byName())).toEqual(["payment 1"]);
  },
);

test("by name: child tasks do not share a run", async () => {
  await using t = await setUp();
  await t.work();
  const start = () => t.world.drive(t.app.tasks.enqueue("flow", undefined));
  expect((await t.ends(await start(), await start())).sort()).toEqual(TWICE);
});

test("by name: after a failure or a cancel, the next task does the work", async () => {
  await using t = await setUp();
  t.script.push(
    () => Promise.reject(new FinalError("No.")),
    () => snooze("1d"),
  );
  await t.work();
  const [first, second] = [await t.byName(), await t.byName()];
  await t.wait(5_000);
  const third = await t.byName();
  await t.wait(5_000);
  await t.world.drive(t.app.tasks.cancel(second.id));
  expect(await t.ends(first, second, third)).toEqual(["failed", "cancelled", "payment 1"]);
});

test("by name: a task looks rarely while the holder is not due", async () => {
  await using t = await setUp();
  await t.work();
  await t.delay(A, { in: "1d" });
  const { id } = await t.byName();
  await t.wait(1_200_000);
  const { dueAt } = await t.app.tasks.handle(id).state();
  expect(Number(dueAt)).toBeGreaterThan(t.world.clock.now() + 30_000);
});

test("by name: a manual retry runs", async () => {
  await using t = await setUp();
  const [first, second] = [await t.byName(), await t.byName(A, { in: "1h" })];
  await t.world.drive(t.app.tasks.cancel(second.id));
  await t.work();
  await t.ends(first);
  await t.world.drive(t.app.tasks.retry(second.id));
  expect(await t.ends(first, second)).toEqual(TWICE);
});

test("by name: work whose task was removed early is not repeated", async () => {
  await using t = await setUp();
  await t.work();
  const [first, second] = [await t.byName(), await t.byName(A, { in: "1m" })];
  await t.ends(first);
  await t.world.drive(t.app.tasks.remove(first.id));
  expect([await t.ends(second), t.paid]).toEqual([["cancelled"], ["a"]]);
  expect(JSON.stringify(await t.app.tasks.get(second.id))).toContain(first.id);
});

test.each([{}, { atMostOnce: true }])(
  "by name: a retention of 0 leaves no entry: %j",
  async (more) => {
    await using t = await setUp({ retention: 0, ...more });
    await t.work();
    await t.delay();
    await t.wait(2_000);
    expect([t.paid, (await t.world.store.range(prefixRange("ran/"))).entries]).toEqual([["a"], []]);
  },
);

test.each(["while it waits", "before a worker takes it"])(
  "by name: a task that gets a signal %s reads it",
  async (when) => {
    const item = defineSignal<string>("item");
    const run = (_: Invoice, ctx: TaskContext) => ctx.waitFor(item);
    await using t = await setUp({ run });
    await t.work();
    const first = await t.byName();
    const second = await t.byName(A, when === "while it waits" ? {} : { in: "1m" });
    await t.wait(1_000);
    await t.world.drive(t.producer.tasks.signal(second.id, item, "milk"));
    if (when === "while it waits") expect(await t.ends(second)).toEqual(["milk"]);
    await t.world.drive(t.producer.tasks.signal(first.id, item, "tea"));
    expect(await t.ends(first, second)).toEqual(["tea", "milk"]);
  },
);

test("by name: the runs of a stored schedule do not overlap", async () => {
  await using t = await setUp();
  const producer = await t.world.app();
  await t.world.drive(producer.schedules.create("s", { task: "pay", input: A, every: "1d" }));
  const trigger = () => t.world.drive(producer.schedules.trigger("s"));
  const tasks = [await trigger(), await trigger()];
  await t.work();
  expect(await t.ends(...tasks)).toEqual(ONCE);
});

test("by name: a task that came with its key needs no further commit", async () => {
  const commitsOf = async (definition: object) => {
    await using t = await setUp(definition);
    await t.work();
    const { id } = await t.delay(A, { unique: "a" });
    await t.ends({ id });
    const isOfTask = ({ writes }: Part) =>
      writes.some(({ key }) => key.includes(id) || key.startsWith("ran/"));
    return t.store.commits.filter((parts) => parts.some(isOfTask)).length;
  };
  expect(await commitsOf({})).toBe(await commitsOf({ unique: false }));
});

test("by name: the Beat deletes the entry of a success once its task is gone", async () => {
  await using t = await setUp();
  const worker = t.app.createWorker();
  await t.world.drive(worker.start());
  await t.ends(await t.delay(), await t.delay({ key: "b" }, { retention: "365d" }));
  await t.world.drive(t.app.close());
  const { clock, random, store } = t.world;
  const entriesAfter = async (hours: number) => {
    await clock.advance(hours * 3_600_000);
    const ending = new AbortController();
    const loop = runStatistician({ clock, random, store }, ending.signal);
    await clock.settle();
    ending.abort();
    await loop;
    return (await store.range(prefixRange("ran/"))).entries.length;
  };
  expect([await entriesAfter(0.9), await entriesAfter(1), await entriesAfter(23)]).toEqual([
    2, 1, 0,
  ]);
});

test("by name: the Beat leaves an old entry that a new success has just replaced", async () => {
  await using t = await setUp();
  await t.work(1);
  await t.ends(await t.delay());
  const { clock, store } = t.world;
  const deletesEntry = ({ writes }: Part) =>
    writes.some(({ op, key }) => op === "delete" && key.startsWith("ran/"));
  const sweep = () => deleteOldRuns(store, clock.now() + 7_200_000, new AbortController().signal);
  const held = await t.world.hold(deletesEntry, sweep);
  const [first, second] = [await t.delay(), await t.byName(A, { in: "1m" })];
  await t.ends(first);
  await held.release();
  expect(await t.ends(second)).toEqual(["payment 2"]);
});

import { expect, test } from "vitest";
import { z } from "zod";
import { chain } from "../../../src/canvas/index.ts";
import {
  type BaseTask,
  batched,
  declareTask,
  defineSignal,
  defineTask,
  snooze,
} from "../../../src/index.ts";
import { readWorkers } from "../../../src/task/read/live-workers.ts";
import { testApp } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";

const input = z.object({ tenant: z.string() });
type Input = z.infer<typeof input>;
const OPTIONS = {
  name: "export",
  input,
  queue: "exports",
  priority: 8,
  warnAfter: "1h",
  unique: ({ tenant }: Input) => tenant,
  tags: ({ tenant }: Input) => [`tenant:${tenant}`],
  limit: { running: 1, key: ({ tenant }: Input) => tenant },
} as const;
const declare = () => declareTask({ ...OPTIONS, output: z.string() });
const run = ({ tenant }: Input) => `${tenant}.csv`;
const echo = defineTask({ name: "echo", run: (text: string) => text });
const worker = { queues: "*" } as const;
const ACME = { tenant: "acme" };

test("a declaration stores what its definition stores, at every way in", async () => {
  const storedBy = async (task: BaseTask<Input, string>) => {
    await using world = createWorld();
    const parent = defineTask({
      name: "parent",
      run: (_, ctx) => ctx.run(task, { tenant: "p" }, { unique: false }),
    });
    const app = await world.app([task, parent], { beat: false });
    await task.delay(ACME);
    await task.delayMany([ACME, { tenant: "b" }]);
    await task.derive({ timeout: "5s" }).delay({ tenant: "c" });
    await task.signalOrStart({ tenant: "d" }, defineSignal<number>("n"), 1, { id: "d" });
    await app.tasks.enqueue("export", { tenant: "e" });
    await app.schedules.create("nightly", { task, input: ACME, every: "1d" });
    await chain(task.derive({ unique: false }), echo).delay({ tenant: "f" });
    await parent.delay(undefined, { id: "p", queue: "parents" });
    await expect(task.delay({ tenant: 7 } as never)).rejects.toThrow("does not match its schema");
    await world.drive(app.createWorker({ queues: ["parents"] }).start());
    await world.until(async () => (await app.tasks.get("p/export")) !== undefined);
    const { entries } = await world.store.range({ start: "limit/", end: "v" });
    return entries
      .filter(({ key }) => /^(limit|schedule|unique|tag)\/|#spec$/.test(key))
      .map(({ key, value }) => `${key} ${Buffer.from(value)}`.replace(/[0-9A-Z]{26}/g, "ID"));
  };
  const defined = await storedBy(defineTask({ ...OPTIONS, run }));
  expect(defined.length).toBeGreaterThan(15);
  expect(await storedBy(declare())).toEqual(defined);
});

test("no worker takes, lists or publishes a type that it has only declared", async () => {
  await using world = createWorld();
  const declared = declare();
  const web = await world.app([declared, echo]);
  await world.drive(web.createWorker(worker).start());
  const task = await declared.delay(ACME);
  const part = await chain(declared.derive({ unique: false }), echo).delay({ tenant: "b" });
  await world.clock.advance(5_000);
  expect(await task.state()).toMatchObject({ state: "pending", attempt: 0 });
  expect((await readWorkers(world.store)).map(({ kinds }) => kinds)).toEqual([["echo"]]);
  expect(await world.store.get("definition/export")).toBeUndefined();
  const other = await world.app([declare().implement({ run })]);
  await world.drive(other.createWorker(worker).start());
  expect(await world.drive(task.result())).toBe("acme.csv");
  expect(await world.drive(part.result())).toBe("b.csv");
});

test.each([
  ["the implementation", [1]],
  ["both", [0, 1]],
  ["both, the declaration last", [1, 0]],
])("an app that lists %s serves the declaration", async (_, listed) => {
  const declared = declare();
  const both = [declared, declared.implement({ run })];
  const tasks = [echo, ...listed.flatMap((at) => both[at] ?? [])];
  await using t = await testApp({ tasks, worker });
  expect(await t.until((await declared.delay(ACME)).result())).toBe("acme.csv");
  expect(await t.run(declared, { tenant: "b" })).toBe("b.csv");
  expect(
    await t.until((await chain(declared.derive({ unique: false }), echo).delay(ACME)).result()),
  ).toBe("acme.csv");
});

test("a test app with only the declaration records its calls", async () => {
  const declared = declare();
  await using t = await testApp({ tasks: [declared] });
  await declared.delay(ACME);
  expect(await t.enqueued(declared)).toMatchObject([{ input: ACME, queue: "exports" }]);
  await expect(t.run(declared, ACME)).rejects.toThrow("List an implementation of export");
  expect(() => t.app.createWorker()).toThrow("implement({ run })");
});

test("a derived declaration can be implemented, and batched implements one", async () => {
  const urgent = declare().derive({ name: "export.urgent", priority: 9 });
  const count = declareTask<number, number>({ name: "count" });
  const counted = batched(count, { size: 2 }, (all) => all.map(() => all.length));
  await using t = await testApp({ tasks: [urgent.implement({ run }), counted], worker });
  const task = await urgent.delay(ACME);
  expect(await t.until(task.result())).toBe("acme.csv");
  expect(await task.state()).toMatchObject({ name: "export.urgent", priority: 9 });
  const both = await count.delayMany([1, 2]);
  expect(await t.until(Promise.all(both.map((each) => each.result())))).toEqual([2, 2]);
});

test("output checks the result, but not a snooze", async () => {
  const declared = declare();
  const answers = [snooze("1s"), 7];
  const task = declared.implement({ run: () => answers.shift() as never });
  await using t = await testApp({ tasks: [task], worker });
  await expect(t.run(declared, ACME)).rejects.toThrow("result of export does not match its schema");
  expect(answers).toEqual([]);
});

test("mistakes are refused with their remedy", async () => {
  await using world = createWorld();
  expect(() => declareTask({ name: "a", run } as never)).toThrow("implement({ run })");
  expect(() => declareTask({ name: "a", output: {} } as never)).toThrow("output must be");
  expect(() => declareTask({ name: "a", priority: 10 })).toThrow("priority");
  expect(() => declare().implement({} as never)).toThrow("run must be a function");
  expect(() => declare().implement({ run, queue: "a" } as never)).toThrow('"queue"');
  const stranger = defineTask({ ...OPTIONS, run });
  await expect(world.app([declare(), stranger])).rejects.toThrow("not made from it");
  const one = declare();
  const twice = [one.implement({ run }), one, one.implement({ run })];
  await expect(world.app(twice)).rejects.toThrow("Two tasks are named export");
});

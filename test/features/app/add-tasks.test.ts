/** `app.addTasks`: tasks that join an open app. */
import { expect, test } from "vitest";
import { readDeclarers } from "../../../src/broker/declarations/live-declarers.ts";
import {
  BaseTask,
  createApp,
  declareTask,
  defineSchedule,
  defineTask,
  snooze,
  type TaskContext,
} from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { definitionKey } from "../../../src/task/keys/definition-keys.ts";
import { META_KEY, scheduleKey } from "../../../src/task/keys/keyspace.ts";
import { limitSettingsKey } from "../../../src/task/keys/limit-keys.ts";
import { encodeLayout } from "../../../src/task/records/meta.ts";
import { testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

const echo = (name: string, options: object = {}) =>
  defineTask({ name, ...options, run: (input: string) => `${name} ${input}` });

test("only workers that are created afterwards run and advertise an added task", async () => {
  const declared = declareTask<string, string>({ name: "declared" });
  await using t = await testApp({ tasks: [echo("first"), declared] });
  const unstarted = t.app.createWorker();
  const late = echo("late");
  await t.app.addTasks([late, declared.implement({ run: (input) => `declared ${input}` })]);
  await unstarted.start();
  const handles = [await late.delay("a"), await declared.delay("b")];
  await t.skip("5m");
  for (const handle of handles) expect(await handle.state()).toMatchObject({ state: "pending" });
  expect((await t.app.workers.list()).items.map(({ kinds }) => kinds)).toEqual([
    ["first"],
    ["first"],
  ]);
  await t.app.createWorker().start();
  const results = Promise.all(handles.map((handle) => handle.result()));
  expect(await t.until(results)).toEqual(["late a", "declared b"]);
});

test("a refused call adds nothing", async () => {
  const shared = (running: number) => ({ limit: { running, across: "shared" } });
  await using t = await testApp({ tasks: [echo("first", shared(1))] });
  const innocent = echo("innocent", { limit: { running: 3 } });
  for (const [other, code] of [
    [echo("first"), "TASK_DUPLICATE"],
    [echo("innocent"), "TASK_DUPLICATE"],
    [echo("other", shared(2)), "LIMIT_CONFLICT"],
    [{} as never, "INVALID_OPTIONS"],
  ] as const) {
    await expect(t.app.addTasks([innocent, other])).rejects.toMatchObject({ code });
  }
  await expect(t.app.addTasks(innocent as never)).rejects.toThrow("must be a list");
  await expect(innocent.delay("a")).rejects.toMatchObject({ code: "TASK_UNBOUND" });
  await expect(t.app.limits.get("innocent")).rejects.toThrow("There is no limit");
  await t.app.addTasks([innocent]);
  expect(await t.app.limits.get("innocent")).toBeDefined();
});

test("of concurrent calls for one name the first wins, and the same task may come again", async () => {
  await using t = await testApp({ tasks: [] });
  const [one, other] = [echo("late", { limit: { running: 1 } }), echo("late")];
  const calls = [one, other, one, echo("next")].map((task) => t.app.addTasks([task]));
  const ends = (await Promise.allSettled(calls)).map(({ status }) => status);
  expect(ends).toEqual(["fulfilled", "rejected", "fulfilled", "fulfilled"]);
  expect(t.app.registry.tasks.map(({ name }) => name)).toEqual(["late", "next"]);
});

test("a closed app refuses, and closing releases the added tasks", async () => {
  const app = await createApp({ store: "memory:" });
  const [added, overtaken] = [echo("added"), echo("overtaken")];
  await app.addTasks([added]);
  const closed = { code: "STORE_CLOSED" };
  const refused = expect(app.addTasks([overtaken])).rejects.toMatchObject(closed);
  await app.close();
  await refused;
  await expect(app.addTasks([echo("late")])).rejects.toMatchObject(closed);
  await expect(added.delay("a")).rejects.toThrow("belongs to a closed app");
  await expect(overtaken.delay("a")).rejects.toThrow("is not registered");
});

test("testApp({ app }) has the app's added tasks, and keeps its own to itself", async () => {
  await using app = await createApp({ store: "memory:" });
  const before = echo("before");
  await app.addTasks([before]);
  for (const input of ["a", "b"]) {
    await using t = await testApp({ app });
    expect(await t.run(before, input)).toBe(`before ${input}`);
    const during = echo("during");
    await app.addTasks([during]);
    await app.createWorker().start();
    expect(await t.run(during, input)).toBe(`during ${input}`);
  }
  expect(app.registry.names).toEqual(["before"]);
});

test("added tasks are checked as at the start", async () => {
  await using t = await testApp({ tasks: [] });
  class Mistaken extends BaseTask {
    readonly name = "mistaken";
    constructor() {
      // @ts-expect-error: the mistake under test
      super({ queue: "mail" });
    }
    run() {}
  }
  await expect(t.app.addTasks([new Mistaken()])).rejects.toThrow("is ignored");
});

test("a budget is refused on a store whose layout is too old for it", async () => {
  await using world = createWorld();
  const store = world.storage.open();
  await store.commit([{ guards: [], writes: [put(META_KEY, encodeLayout(1, { createdAt: 0 }))] }]);
  const app = await world.app([]);
  const costly = echo("costly", { limit: { starts: "10/1s", cost: () => 2 } });
  await expect(app.addTasks([costly])).rejects.toMatchObject({ code: "SCHEMA_VERSION" });
  expect(app.registry.names).toEqual([]);
});

test("a later worker declares the earlier limits and schedules beside the added ones", async () => {
  const first = echo("first", { limit: { running: 1 } });
  const schedules = [defineSchedule({ name: "daily", task: first, input: "a", every: "1d" })];
  await using t = await testApp({ tasks: [first], schedules, worker: false });
  using dropped = noteEvents("etask:schedule:dropped");
  const late = echo("late", { priority: 7, limit: { running: 2 } });
  await t.app.addTasks([late]);
  await t.app.createWorker().start();
  expect([...(await readDeclarers(t.app.store)).keys()]).toEqual(
    expect.arrayContaining([
      limitSettingsKey("first"),
      limitSettingsKey("late"),
      scheduleKey("daily"),
      definitionKey("late"),
    ]),
  );
  expect(await t.app.store.get(definitionKey("late"))).toBeDefined();
  expect(dropped.seen).toEqual([]);
});

test("a replay knows added workflows, and its handlers add nothing", async () => {
  await using t = await testApp({ tasks: [] });
  let addsTask = false;
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      if (addsTask) await ctx.app.addTasks([echo("stray")]);
      await ctx.sleep("pause", "1d");
    },
  });
  await t.app.addTasks([flow]);
  await t.app.createWorker().start();
  await flow.delay(undefined);
  await t.skip("1h");
  expect(await t.app.tasks.replay({})).toMatchObject({ checked: 1, affected: 0 });
  addsTask = true;
  expect(JSON.stringify(await t.app.tasks.replay({}))).toContain("cannot add tasks");
  expect(t.app.registry.names).toEqual(["flow"]);
});

test("jobs of one task for all handlers still run beside a task for each", async () => {
  const handlers = new Map<string, (data: string) => string>();
  const job = defineTask({
    name: "framework.job",
    run: (data: string, ctx: TaskContext) => handlers.get(ctx.queue)?.(data) ?? snooze("10s"),
  });
  await using t = await testApp({ tasks: [job], worker: false });
  const old = await job.delay("old", { queue: "mail" });
  await t.restart();
  const run = (data: string) => `sent ${data}`;
  const mail = defineTask({ name: "mail", queue: "mail", run });
  handlers.set("mail", run);
  await t.app.addTasks([mail]);
  await t.app.createWorker({ queues: ["mail"] }).start();
  expect(await t.until(old.result())).toBe("sent old");
  expect(await t.run(mail, "new")).toBe("sent new");
});

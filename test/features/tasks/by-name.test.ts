import { expect, test } from "vitest";
import { OPERATIONS } from "../../../src/app/operations/table.ts";
import { type DelayOptions, defineSchedule, defineTask, type Store } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld, type World } from "../../support/world.ts";

const OPTIONS = {
  queue: "exports",
  priority: 8,
  debounce: { key: () => "k", wait: "5s" },
} as const;
const AGAIN = { unique: { key: "k", again: true } } as const;
const WHOLE = { queue: "exports", priority: 8, debounce: { key: "k", wait: "5s" } } as const;

async function startWorker(world: World, options: object = OPTIONS, appOptions = {}) {
  const task = defineTask({ name: "export", run: () => {}, ...options });
  const app = await world.app([task], { beat: false, ...appOptions });
  await world.drive(app.createWorker({ queues: "*" }).start());
  return { task, app };
}

/** Counts the reads of definitions, and lets them fail or hang. */
class Definitions extends PassingStore {
  reads = 0;
  answer: (() => Promise<never>) | undefined;

  override get(...given: Parameters<Store["get"]>): ReturnType<Store["get"]> {
    if (!given[0].startsWith("definition/")) return super.get(...given);
    this.reads += 1;
    return this.answer?.() ?? super.get(...given);
  }
}

test("the log says once what a call by name has to pass", async () => {
  await using world = createWorld();
  await startWorker(world);
  const lines: string[] = [];
  const web = await world.app([], { logger: { warn: (line) => void lines.push(line) } });
  const task = await web.tasks.enqueue("export");
  expect(lines).toHaveLength(1);
  expect(lines[0]).toContain("export was enqueued without the debounce");
  expect(lines[0]).toContain('{"debounce":{"key":"<key>","wait":"5s"}}');
  expect(await task.state()).toMatchObject({ queue: "exports", priority: 8 });
  await web.tasks.enqueue("export");
  await world.drive(task.result());
  expect(lines).toHaveLength(1);
});

test.each<[DelayOptions, string[]]>([
  [WHOLE, []],
  [{ queue: "default", priority: 5, unique: false }, []],
  [{ queue: "other", unique: "k" }, []],
  [{ priority: 0 }, ["debounce"]],
])("a call with %j lacks %j", async (options, missing) => {
  await using world = createWorld();
  using told = noteEvents("etask:task:options-missing");
  await startWorker(world);
  await (await world.app()).tasks.enqueue("export", undefined, options);
  expect(told.seen.flatMap((each) => Object.keys(each.missing))).toEqual(missing);
});

test("lists and schedules by name are checked, too", async () => {
  await using world = createWorld();
  using told = noteEvents("etask:task:options-missing");
  await startWorker(world, AGAIN);
  const web = await world.app();
  await web.tasks.enqueueMany("export", [{}, {}], { unique: false });
  await web.schedules.create("a", { task: "export", every: "1d", unique: false });
  expect(told.seen).toHaveLength(0);
  await web.tasks.enqueueMany("export", [{ unique: false }, {}]);
  await (await world.app()).schedules.create("b", { task: "export", every: "1d" });
  await world.app([], { schedules: [defineSchedule({ name: "c", task: "export", every: "1d" })] });
  expect(told.seen.map(({ missing }) => missing)).toEqual(Array(3).fill(AGAIN));
});

test("every answer of an operation has the warning", async () => {
  await using world = createWorld();
  await startWorker(world);
  const web = await world.app();
  const warningOf = async (operation: keyof typeof OPERATIONS, input: object) =>
    Object(await OPERATIONS[operation]?.run(web, input as never, { clock: world.clock })).warning;
  const call = { name: "export" };
  const schedule = { ...call, name: "nightly", task: "export", every: "1d" };
  expect(await warningOf("tasks.enqueue", call)).toContain('{"debounce":');
  expect(await warningOf("tasks.enqueueMany", { ...call, items: [{}] })).toContain("debounce");
  expect(await warningOf("schedules.create", schedule)).toContain("debounce");
  expect(await warningOf("tasks.enqueue", { ...call, unique: false })).toBeUndefined();
});

test("a worker reports the calls that came before it, except those that were meant", async () => {
  await using world = createWorld();
  using told = noteEvents("etask:task:options-missing");
  const web = await world.app();
  const meant = await web.tasks.enqueue("export", 1, { priority: 5, unique: false });
  const early = await web.tasks.enqueue("export", 2, { priority: 1, in: "1m" });
  await world.clock.advance(1_000);
  await startWorker(world, { priority: 8, unique: { key: "k", again: true } }, { beat: {} });
  await world.drive(meant.result());
  expect(told.seen).toEqual([]);
  await world.drive(early.result());
  expect(told.seen.map(({ missing }) => missing)).toEqual([{ unique: { key: "k", again: true } }]);
  await web.tasks.enqueue("export");
  expect(told.seen).toHaveLength(2);
});

test("a call by name needs the published definition, and a call with its own reads none", async () => {
  await using world = createWorld();
  using told = noteEvents("etask:task:options-missing");
  const store = new Definitions(world.storage.open());
  const { task, app } = await startWorker(world, OPTIONS, { decorate: () => store });
  await task.delay();
  await app.tasks.enqueue("export");
  expect(store.reads).toBe(0);
  const troubled = new Definitions(world.storage.open());
  const web = await world.app([], { decorate: () => troubled });
  troubled.answer = () => Promise.reject(new Error("Away"));
  await expect(world.drive(web.tasks.enqueue("export", 1, { id: "a" }))).rejects.toThrow("Away");
  troubled.answer = () => new Promise<never>(() => {});
  const late = web.tasks.enqueue("export", 1, { id: "a" }, { timeout: "5s" });
  await expect(world.drive(late)).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  troubled.answer = undefined;
  const sent = await world.drive(web.tasks.enqueue("export", 1, { id: "a" }));
  expect([sent.created, (await sent.state()).queue]).toEqual([true, "exports"]);
  expect([troubled.reads, told.seen.length]).toEqual([3, 1]);
});

test("unique: false replaces the definition's key", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "export", run: () => {}, ...OPTIONS });
  await world.app([task]);
  const calls = [task.delay(), task.delay(undefined, { unique: false })];
  const all = await Promise.all([...calls, task.derive({ unique: false }).delay()]);
  expect(all.map(({ created }) => created)).toEqual([true, true, true]);
});

test.each([
  ["a correct call", 60_000],
  ["no further call", 86_400_000],
  ["a new definition", 0],
])("the finding for SQL ends after %s", async (cure, ms) => {
  await using world = createWorld();
  const { app } = await startWorker(world, AGAIN);
  const findings = async () =>
    (await diagnose(world.store, world.clock)).filter(({ code }) => code === "sql-options-missing");
  await app.services.byName.noteSqlCall("export", AGAIN);
  expect(await findings()).toEqual([]);
  await app.services.byName.noteSqlCall("export", {});
  if (cure === "a correct call") await app.services.byName.noteSqlCall("export", AGAIN);
  expect(await findings()).toMatchObject([
    { message: expect.stringContaining(JSON.stringify(AGAIN)) },
  ]);
  if (cure === "a new definition") await startWorker(world, { queue: "exports" });
  await world.drive(app.close());
  await world.clock.advance(ms);
  expect(await findings()).toEqual([]);
});

/** `app.types`, and what a pause means for each kind of task. */
import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { batched, defineTask } from "../../../src/index.ts";
import { readPausedTypes } from "../../../src/task/read/paused-types.ts";
import { noteEvents } from "../../support/events.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { createWorld } from "../../support/world.ts";
import { createStarts, HOUR, numbers } from "./support.ts";

test("a paused type waits in every queue, also for a new worker, until it is resumed", async () => {
  await using world = createWorld();
  using changes = noteEvents("etask:queue:changed");
  const { seen, define } = createStarts();
  const [mail, other] = [define("mail"), define("other")];
  const app = await world.app([mail, other]);
  await world.drive(app.createWorker().start());
  expect(await app.types.pause("mail")).toMatchObject({ name: "mail", changed: true });
  await world.drive(mail.delay(1));
  await world.drive(mail.delay(2, { queue: "late", in: "1m" }));
  await world.drive(other.delay(1));
  await world.drive(app.createWorker({ queues: ["late"] }).start());
  await world.clock.advance(HOUR / 10);
  expect(seen).toEqual(["other 1"]);

  expect(await app.types.resume("mail")).toMatchObject({ changed: true });
  await world.clock.advance(100);
  expect(seen.toSorted()).toEqual(["mail 1", "mail 2", "other 1"]);
  expect(await app.types.resume("mail")).toMatchObject({ changed: false });
  // The queues themselves look as before.
  expect(changes.seen).toEqual([]);
  const queues = await app.queues.list();
  expect(queues.map(({ queue, settings }) => [queue, settings])).toEqual([
    ["default", {}],
    ["late", {}],
  ]);
});

test("a further pause keeps its time, and replaces only a reason that it gives", async () => {
  await using world = createWorld();
  const app = await world.app([createStarts().define("constructor")]);
  const stored = async () => (await readPausedTypes(world.store)).pauses.get("constructor");
  const at = world.clock.now();
  await app.types.pause("constructor", { reason: "relay down", by: "anna" });
  await world.clock.advance(1_000);
  expect(await app.types.pause("constructor")).toMatchObject({ changed: false });
  expect(await stored()).toEqual({ at, reason: "relay down", by: "anna" });
  await app.types.pause("constructor", { reason: "still down", by: undefined });
  expect(await stored()).toEqual({ at, reason: "still down" });
});

test("a misspelt name is refused; a worker or a stored task makes a name known", async () => {
  await using world = createWorld();
  const mail = createStarts().define("mail.send");
  const [app, bare] = [await world.app([mail]), await world.app()];
  const unknown = { code: "UNKNOWN_TASK", message: expect.stringContaining("types: mail.send.") };
  await expect(app.types.pause("mail.snd")).rejects.toMatchObject(unknown);
  await expect(app.types.resume("mail.snd")).rejects.toMatchObject(unknown);
  await expect(app.types.pause(mail as never)).rejects.toThrow("Pass only its name.");
  await expect(bare.types.pause("mail.send")).rejects.toMatchObject({ code: "UNKNOWN_TASK" });
  expect((await readPausedTypes(world.store)).revision).toBe(0);

  const worker = app.createWorker();
  await world.drive(worker.start());
  expect(await bare.types.pause("mail.send")).toMatchObject({ changed: true });
  await world.drive(worker.stop());
  expect(await bare.types.resume("mail.send")).toMatchObject({ changed: true });
  await world.drive(bare.tasks.enqueue("report", 1));
  expect(await bare.types.pause("report")).toMatchObject({ changed: true });
});

test("at most 100 types are paused at once", async () => {
  await using world = createWorld();
  const { define } = createStarts();
  const app = await world.app(numbers(101).map((number) => define(`t${number}`)));
  for (const number of numbers(100)) await app.types.pause(`t${number}`);
  await expect(app.types.pause("t100")).rejects.toThrow("at most 100 task types");
  expect(await app.types.pause("t0", { reason: "again" })).toMatchObject({ changed: true });
  await app.types.resume("t0");
  expect(await app.types.pause("t100")).toMatchObject({ changed: true });
});

test("the answer tells of deadlines, from the definition, a worker or a call", async () => {
  await using world = createWorld();
  const { define } = createStarts();
  const [brief, total] = [
    define("brief", { expiresIn: "1m" }),
    define("total", { totalTimeout: "1h" }),
  ];
  const plain = define("plain");
  const [app, bare] = [await world.app([brief, total, plain]), await world.app()];
  expect(await app.types.pause("brief")).toMatchObject({ hasDeadlines: true });
  await world.drive(app.createWorker().start());
  expect(await bare.types.pause("total")).toMatchObject({ hasDeadlines: true });
  const expiring = await world.drive(brief.delay(1));
  expect(await bare.types.pause("plain")).toMatchObject({ hasDeadlines: false });
  await world.drive(plain.delay(1, { expiresIn: "1h" }));
  expect(await bare.types.pause("plain")).toMatchObject({ hasDeadlines: true });
  expect(await world.drive(expiring.settle())).toMatchObject({ state: "expired" });
});

test.each(["1s", "1m"] as const)(
  "a running task finishes, and a workflow stops at its wait of %s",
  async (wait) => {
    await using world = createWorld();
    const seen: string[] = [];
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        await ctx.step("slow", () => world.clock.sleep(500));
        await ctx.step("before", () => seen.push("before"));
        await ctx.sleep("wait", wait);
        await ctx.step("after", () => seen.push("after"));
      },
    });
    const app = await world.app([flow]);
    await world.drive(app.createWorker().start());
    const handle = await world.drive(flow.delay(undefined));
    await world.clock.advance(100);
    await app.types.pause("flow");
    await world.clock.advance(120_000);
    expect(seen).toEqual(["before"]);
    expect(await handle.state()).toMatchObject({ state: "pending" });
    await app.types.resume("flow");
    await world.drive(handle.result());
    expect(seen).toEqual(["before", "after"]);
  },
);

test("tasks that were taken ahead return to their queue, without using an attempt", async () => {
  await using world = createWorld();
  const [attempts, gate] = [[] as number[], Promise.withResolvers<void>()];
  const job = defineTask({
    name: "job",
    async run(number: number, ctx) {
      attempts.push(ctx.attempt);
      await (number === 30 ? gate.promise : world.clock.sleep(1));
    },
  });
  const app = await world.app([job], { decorate: laggingStore(world, { ms: 10 }) });
  const operator = await world.app();
  await world.drive(job.delayMany(numbers(100)));
  await world.drive(app.createWorker({ concurrency: 1 }).start());
  await world.until(() => attempts.length > 30);
  await world.clock.advance(20);
  expect((await operator.queues.get("default")).running).toBeGreaterThan(1);
  await operator.types.pause("job");
  await world.clock.settle();
  gate.resolve();
  await world.clock.advance(1_000);
  expect(attempts).toHaveLength(31);
  expect(await operator.queues.get("default")).toMatchObject({ running: 0, waiting: 69 });
  await operator.types.resume("job");
  await world.until(() => attempts.length === 100);
  expect(new Set(attempts)).toEqual(new Set([1]));
});

test("a batch that still gathers returns to its queue at once", async () => {
  await using world = createWorld();
  const calls: number[][] = [];
  const insert = batched({ name: "insert" }, { size: 10, wait: "5m" }, (rows: number[]) => {
    calls.push(rows);
    return rows;
  });
  const app = await world.app([insert]);
  await world.drive(app.createWorker().start());
  await world.drive(insert.delayMany(numbers(3)));
  await world.clock.advance(1_000);
  expect(await app.queues.get("default")).toMatchObject({ running: 3 });
  await app.types.pause("insert");
  await world.clock.advance(100);
  expect(await app.queues.get("default")).toMatchObject({ running: 0, waiting: 3 });
  await world.clock.advance(HOUR / 6);
  expect(calls).toEqual([]);
  await app.types.resume("insert");
  await world.until(() => calls.length > 0);
  expect(calls).toEqual([[0, 1, 2]]);
});

test("parts of a canvas, children and chunks of a map wait with their type", async () => {
  await using world = createWorld();
  const { seen, define } = createStarts();
  const first = defineTask({ name: "first", run: (number: number) => number });
  const mail = define("mail");
  const parent = defineTask({
    name: "parent",
    async run(_: undefined, ctx) {
      await ctx.all([ctx.run(mail, 2), ctx.map(mail, [3, 4], { chunk: 2 })]);
    },
  });
  const both = chain(first, mail);
  const app = await world.app([first, mail, parent, both]);
  await world.drive(app.createWorker().start());
  await app.types.pause("mail");
  const handles = [await world.drive(both.delay(1)), await world.drive(parent.delay(undefined))];
  await world.clock.advance(60_000);
  expect(seen).toEqual([]);
  await app.types.resume("mail");
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(seen.toSorted()).toEqual(["mail 1", "mail 2", "mail 3", "mail 4"]);
});

test("onFailed runs during its type's pause, and has a pause of its own", async () => {
  await using world = createWorld();
  const told: number[] = [];
  const mail = defineTask({
    name: "mail",
    expiresIn: "1s",
    run: (_: number) => {},
    onFailed: () => void told.push(world.clock.now()),
  });
  const app = await world.app([mail]);
  await world.drive(app.createWorker().start());
  await app.types.pause("mail");
  await world.drive(mail.delay(1));
  await world.until(() => told.length === 1);
  await app.types.pause("etask.onFailed.mail");
  await world.drive(mail.delay(2));
  await world.clock.advance(60_000);
  expect(told).toHaveLength(1);
  await app.types.resume("etask.onFailed.mail");
  await world.until(() => told.length === 2);
});

test("a paused task can be cancelled; its undos wait for the resume", async () => {
  await using world = createWorld();
  const undone: string[] = [];
  const trip = defineTask({
    name: "trip",
    async run(_: undefined, ctx) {
      await ctx.step("book", () => "room", { undo: (room) => void undone.push(room) });
      await ctx.sleep("wait", "1d");
    },
  });
  const app = await world.app([trip]);
  await world.drive(app.createWorker().start());
  const begun = await world.drive(trip.delay(undefined));
  await world.clock.advance(10_000);
  await app.types.pause("trip");
  const fresh = await world.drive(trip.delay(undefined));
  await world.drive(Promise.all([begun.cancel(), fresh.cancel()]));
  await world.clock.advance(60_000);
  expect(await fresh.state()).toMatchObject({ state: "cancelled" });
  expect([(await begun.state()).state, undone]).toEqual(["pending", []]);
  await app.types.resume("trip");
  expect(await world.drive(begun.settle())).toMatchObject({ state: "cancelled" });
  expect(undone).toEqual(["room"]);
});

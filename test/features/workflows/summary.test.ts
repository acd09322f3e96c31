/** What the view, `why` and the task feed say that a workflow waits for. */
import { expect, test } from "vitest";
import { readSignalAnswer } from "../../../src/backend/answer.ts";
import { followedTask } from "../../../src/dashboard/feed/customer-view.ts";
import { defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import { countIn, prefixRange } from "../../../src/store/range.ts";
import { readTask, type StoredTask } from "../../../src/task/read/task-reader.ts";
import { createWorld, type World } from "../../support/world.ts";

type Run = (ctx: TaskContext) => Promise<unknown>;

const go = defineSignal<undefined, string>("go");
const HOUR = 3_600_000;

async function start(world: World, run: Run, awake: number, options: { retention?: 0 } = {}) {
  const flow = defineTask({
    name: "flow",
    retry: { attempts: 2 },
    run: (_: null, ctx) => run(ctx as TaskContext),
  });
  const app = await world.app([flow, leaf], options.retention === 0 ? { beat: false } : {});
  await app.createWorker({ awake }).start();
  const startedAt = world.clock.now();
  const task = await flow.delay(null, { id: "f", ...options });
  const seen = async () => {
    const stored = (await readTask(app.store, "f")) as StoredTask;
    const page = followedTask(stored, { until: 0, result: false });
    const { state, waitsFor, dueAt, progress } = await task.state();
    const why = (await app.tasks.why("f")).reasons[0].text;
    const dueMs = dueAt && dueAt.getTime() - startedAt;
    if (page.dueAt) expect(page.dueAt).toBe(dueAt?.toISOString());
    return { state, status: page.status, waitsFor, dueMs, why, percent: progress?.percent };
  };
  return { app, task, seen };
}

const leaf = defineTask({ name: "leaf", run: (_: null, ctx) => ctx.waitFor(go) });
const busy = () => Promise.reject(Object.assign(new Error("busy"), { retryAfterMs: 30_000 }));
const WAITS: [string, Run, string, number | undefined, RegExp][] = [
  ["go", (ctx) => ctx.waitFor(go), "waiting", undefined, /signal go/],
  ["ok", async (ctx) => (await ctx.callback("ok")).result(), "waiting", undefined, /callback/],
  ["nap", (ctx) => ctx.sleep("nap", "30s"), "sleeping", 30_000, /a timer in 27s/],
  ["call", (ctx) => ctx.step("call", busy), "retrying", 30_000, /Its last try failed/],
];

test.each(WAITS.flatMap((each) => [0, 40_000].map((awake) => [awake, ...each] as const)))(
  "summary: with awake %i, a wait for %s shows everywhere",
  async (awake, waitsFor, run, status, dueMs, why) => {
    await using world = createWorld();
    const { seen } = await start(world, run, awake);
    await world.clock.advance(3_000);
    const now = await seen();
    expect(now).toMatchObject({ state: awake ? "running" : "scheduled", status, waitsFor });
    expect(now.why).toMatch(why);
    if (dueMs === undefined) expect(now.dueMs).toBeUndefined();
    else expect(now.dueMs).toBeGreaterThanOrEqual(dueMs);
  },
);

test("summary: a wait is taken back when the handler goes on, and keeps its progress", async () => {
  await using world = createWorld();
  const run: Run = async (ctx) => {
    await ctx.step("first", () => ctx.progress(40));
    await ctx.sleep("long", "20s");
    await ctx.waitFor(go);
    await ctx.step("work", () => world.clock.sleep(5_000));
  };
  const { task, seen } = await start(world, run, 10_000);
  await world.clock.advance(15_000);
  expect(await seen()).toMatchObject({ state: "scheduled", status: "sleeping", percent: 40 });
  await world.clock.advance(8_000);
  expect(await seen()).toMatchObject({ state: "running", status: "waiting", percent: 40 });
  await task.signal(go);
  await world.clock.advance(500);
  expect(await seen()).toMatchObject({ status: "working", waitsFor: undefined, percent: 40 });
});

test("summary: short waits write nothing", async () => {
  await using world = createWorld();
  const run: Run = async (ctx) => {
    ctx.progress(10);
    await ctx.sleep("short", "2s");
    await ctx.waitFor(go);
  };
  const { app, task } = await start(world, run, 5_000);
  await world.clock.advance(2_900);
  await task.signal(go);
  await world.drive(task.result());
  expect((await app.store.get("task/f#progress"))?.version).toBe(1);
});

test.each([
  ["1h", HOUR + 1_000, /a timer in 1h|60m/],
  ["1s", 10_000, /a timer in 9s/],
] as const)(
  "summary: a sleep that is rescheduled by %s shows when it ends",
  async (by, ms, why) => {
    await using world = createWorld();
    const { task, seen } = await start(world, (ctx) => ctx.sleep("nap", "10s"), 0);
    await world.clock.advance(1_000);
    await task.reschedule({ in: by });
    expect(await seen()).toMatchObject({ status: "sleeping", dueMs: ms });
    expect((await seen()).why).toMatch(why);
  },
);

const ENDS: [string, Run][] = [
  ["succeeds", (ctx) => ctx.step("one", () => 1)],
  [
    "fails",
    (ctx) => ctx.step("one", () => Promise.reject(new Error("no")), { retry: { attempts: 1 } }),
  ],
  ["has many steps", async (ctx) => Promise.all([...Array(250).keys()].map((n) => one(ctx, n)))],
  [
    "has a child",
    (ctx) => ctx.race({ child: () => ctx.run(leaf, null), nap: () => ctx.sleep("nap", 100) }),
  ],
];
const one = (ctx: TaskContext, n: number) => ctx.step(`s${n}`, () => n);

test.each(ENDS)(
  "retention 0: without a Beat, a workflow that %s is removed",
  { tags: "long" },
  async (_, run) => {
    await using world = createWorld();
    const { app, task } = await start(world, run, 60_000, { retention: 0 });
    await world.drive(task.settle());
    await world.clock.advance(2_000);
    const left = ["task/f", "step/", "expire/", "failed/"].map((each) => prefixRange(each));
    expect(await Promise.all(left.map((range) => countIn(app.store, range)))).toEqual([0, 0, 0, 0]);
  },
);

test("retention 0: the answer to the last signal reaches a caller that reads late", async () => {
  await using world = createWorld();
  const run: Run = async (ctx) => {
    await ctx.waitFor(go);
    ctx.answer(go, "bye");
  };
  const { app } = await start(world, run, 60_000, { retention: 0 });
  await world.clock.advance(100);
  const asked = await app.services.editor.sendAsking("f", go, undefined);
  await world.clock.advance(100);
  expect(await app.tasks.get("f")).toBeUndefined();
  const answer = readSignalAnswer(app.services, asked);
  expect(await world.drive(answer)).toEqual({ value: "bye" });
});

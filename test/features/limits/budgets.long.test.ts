/** The rules of `docs/guides/limits.md#budgets`. */

import { describe, expect, test } from "vitest";
import { again, batched, defineTask, type TaskContext } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { createVirtualClock, runHandler, testApp } from "../../../src/testing/index.ts";
import { useFirstLayout } from "../../support/first-layout.ts";
import { losingAnswer } from "../../support/lost-answer.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { permitsIn } from "./support.ts";

interface Call {
  readonly tokens: number;
  readonly tenant?: string;
  /** The real cost, and after how long it is known. */
  readonly real?: number;
  readonly ms?: number;
}

const cost = ({ tokens }: Call) => tokens;
const LLM = { across: "llm", key: ({ tenant = "a" }: Call) => tenant, starts: "100/1m", cost };
const INVALID = { code: "INVALID_OPTIONS" };

type Flow = (ctx: TaskContext, input: Call) => unknown;

/** `starts` has the tokens and the second of each start of `call`. */
async function open(flowing: Flow = () => {}, limit: LimitsOption<Call> = LLM) {
  const clock = createVirtualClock();
  const from = clock.now();
  const second = () => Math.floor((clock.now() - from) / 1_000);
  const starts: string[] = [];
  const call = defineTask({
    name: "call",
    limit,
    async run({ tokens, real, ms }: Call, ctx) {
      starts.push(`${tokens}@${second()}`);
      if (ms) await clock.sleep(ms);
      if (real !== undefined) ctx.setCost(real);
    },
  });
  const run = async (input: Call, ctx: TaskContext) => void (await flowing(ctx, input));
  const flow = defineTask({ name: "flow", limit, run });
  const worker = { concurrency: 10, queues: ["default", "other"] };
  const t = await testApp({ tasks: [call, flow], clock, logger: false, worker });
  const used = async () => (await t.app.limits.get("llm")).used;
  const calls = (...all: number[]) => call.delayMany(all.map((tokens) => ({ tokens })));
  return Object.assign(t, { call, calls, flow, starts, used, second });
}

describe("budgets", () => {
  test("a pause during the charge holds the task back", async () => {
    await using world = createWorld();
    const starts: number[] = [];
    const call = defineTask({ name: "call", limit: LLM, run: () => void starts.push(1) });
    const { app, store } = await troubledApp(world, [call]);
    await app.createWorker().start();
    const error = new StoreUnavailableError("The store is slow.", "no");
    let charges = 0;
    store.trouble = (parts) => {
      if (!writtenKeys(parts).some((key) => key.startsWith("permit/$/"))) return undefined;
      charges += 1;
      return { at: "before", error };
    };
    const handle = await call.delay({ tokens: 1 });
    await world.until(() => charges > 0);
    await app.queues.pause("default");
    await world.clock.advance(100);
    store.trouble = undefined;
    await world.clock.advance(10_000);
    expect(starts).toEqual([]);
    await app.queues.resume("default");
    await world.drive(handle.result());
  });

  test("tasks start in order while they fit, for each key", async () => {
    await using t = await open();
    await t.calls(60, 29.5, 0, 80, 5);
    await t.skip("1s");
    await t.call.delay({ tenant: "b", tokens: 100 });
    await t.skip("1s");
    expect(await t.app.limits.get("llm")).toMatchObject({
      ...{ budget: true, count: 100, used: 190, waiting: 2 },
      perKey: [
        { key: "a", used: 90, waiting: 2 },
        { key: "b", used: 100 },
      ],
    });
    expect((await t.app.limits.list()).items).toMatchObject([{ budget: true, used: 190 }]);
    await t.skip("5m");
    expect(t.starts).toEqual(["60@0", "29.5@0", "0@0", "100@1", "80@60", "5@60"]);
  });

  test("a lower real cost frees the difference at once", async () => {
    await using t = await open();
    await t.call.delay({ tokens: 100, real: 30 });
    await t.calls(70, 1);
    await t.skip("5m");
    expect(t.starts).toEqual(["100@0", "70@0", "1@60"]);
  });

  test("a lower real cost frees the difference once, also if the answer is lost", async () => {
    await using world = createWorld();
    const starts: number[] = [];
    const call = defineTask({
      name: "call",
      limit: LLM,
      run({ tokens, real }: Call, ctx) {
        starts.push(tokens);
        if (real !== undefined) ctx.setCost(real);
      },
    });
    const decorate = losingAnswer(world, "permit/$/", () => starts.length > 0);
    await (await world.app([call], { decorate })).createWorker().start();
    const app = await world.app([call]);
    await app.createWorker({ queues: ["other"] }).start();
    await app.tasks.enqueue("call", { tokens: 60, real: 10 });
    await world.clock.advance(10);
    // Another worker charges the budget before the refund is sent again.
    await app.tasks.enqueue("call", { tokens: 80 }, { queue: "other" });
    await world.clock.advance(10);
    expect(starts).toEqual([60, 80]);
    await world.clock.advance(5_000);
    await app.tasks.enqueue("call", { tokens: 20 });
    await world.clock.advance(30_000);
    expect(starts).toEqual([60, 80]);
    expect((await app.limits.get("llm")).used).toBe(90);
  });

  test("a lower real cost frees nothing of a later period", async () => {
    await using t = await open();
    await t.call.delay({ tokens: 100, real: 0, ms: 70_000 });
    await t.calls(99, 50);
    await t.clock.advance(125_000);
    expect(t.starts).toEqual(["100@0", "99@60", "50@120"]);
  });

  test("a higher real cost counts from its report, also against a cost of 0", async () => {
    await using t = await open();
    await t.call.delay({ tokens: 10, real: 150, ms: 30_000 });
    await t.clock.advance(31_000);
    await t.calls(0);
    await t.skip("5m");
    expect(t.starts).toEqual(["10@0", "0@90"]);
  });

  test("setCost applies to all budgets, or to the one that it names", async () => {
    const handler: Flow = (ctx) => {
      ctx.setCost(20);
      ctx.setCost(7, { limit: "all" });
      ctx.setCost(1, { limit: "typo" });
    };
    await using t = await open(handler, [LLM, { across: "all", starts: "5000/1m", cost: 3 }]);
    await t.run(t.flow, { tokens: 50 });
    await t.run(t.flow, { tokens: 50 }, { limit: false });
    expect([await t.used(), (await t.app.limits.get("all")).used]).toEqual([20, 7]);
  });

  test("each attempt of a plain task pays", async () => {
    const seconds: number[] = [];
    await using t = await open(() => {
      if (seconds.push(t.second()) < 3) throw new Error("Not yet.");
    });
    await t.run(t.flow, { tokens: 40 }, { retry: { attempts: 3, backoff: "immediate" } });
    expect(seconds).toEqual([0, 0, 60]);
  });

  test("room is kept for a heavy task, until it is cancelled", async () => {
    await using t = await open();
    await t.calls(50);
    await t.skip("1s");
    const heavy = await t.call.delay({ tokens: 90 }, { queue: "other" });
    await t.skip("1s");
    const light = await t.call.delay({ tokens: 5 });
    await t.skip("8s");
    const why = async (id: string) => (await t.app.tasks.why(id)).reasons[0]?.text;
    expect(await why(heavy.id)).toBe(
      "Budget llm allows 100 per 1m for a, of which 50 is used, and this task costs 90; " +
        "there is room in 51s",
    );
    expect(await why(light.id)).toContain(`task ${heavy.id} is next, and costs 90`);
    expect(await t.app.tasks.take(light.id)).toBeUndefined();
    await t.call.delay({ tokens: 6 }, { priority: 9 });
    await t.skip("1s");
    await heavy.cancel();
    await t.skip("1s");
    expect(t.starts).toEqual(["50@0", "6@10", "5@11"]);
  });

  test("a key has its own number and pause, whatever its name", async () => {
    await using t = await open();
    await t.app.limits.set("llm", { key: "big", starts: "90000/1m" });
    await t.app.limits.pause("llm", { key: "big", for: "10s" });
    await t.call.delay({ tenant: "big", tokens: 90_000 });
    await t.call.delayMany([70, 71].map((tokens) => ({ tenant: "constructor", tokens })));
    await t.skip("5m");
    expect(t.starts).toEqual(["70@0", "90000@10", "71@60"]);
  });

  test("a deploy adds a cost to a rate limit, and removes it", async () => {
    await using t = await open(undefined, { across: "llm", starts: "1/1m" });
    await expect(t.app.limits.set("llm", { starts: "5000/1m" })).rejects.toMatchObject(INVALID);
    await t.calls(10, 20, 30);
    await t.skip("1s");
    const deploy = (limit: LimitsOption<Call>) =>
      t.restart({ tasks: [t.call.derive({ name: "call", limit })] });
    await deploy({ across: "llm", starts: "100/1m", cost });
    await t.app.tasks.enqueue("call", { tokens: 99 });
    await t.skip("1s");
    expect([await t.used(), t.starts.length]).toEqual([2, 3]);
    await deploy({ across: "llm", starts: "5/1m" });
    await t.skip("1s");
    expect(t.starts).toHaveLength(4);
  });

  test("a test skips to the room in a budget that only a call gives", async () => {
    await using t = await open(undefined, false);
    const limit = { across: "own", starts: "5000/1h", cost: 3_000 };
    for (const tokens of [1, 2]) await t.run(t.call, { tokens }, { limit });
    expect(t.starts).toEqual(["1@0", "2@3601"]);
  });

  test("each task of a batch pays", async () => {
    const sizes: number[] = [];
    const embed = batched(
      { name: "embed", limit: LLM },
      { size: 10, wait: "5s" },
      (calls: Call[]) => {
        sizes.push(calls.length);
        return calls;
      },
    );
    await using t = await testApp({ tasks: [embed] });
    await embed.delayMany(Array.from({ length: 6 }, () => ({ tokens: 25 })));
    await t.clock.advance(90_000);
    expect(sizes).toEqual([4, 2]);
  });
});

describe("budgets of workflows", () => {
  test("a resume is free and passes waiting tasks, but not a pause", async () => {
    const seconds: number[] = [];
    await using t = await open(async (ctx) => {
      for (const name of ["one", "two"]) {
        await ctx.sleep(`before ${name}`, "20s");
        await ctx.step(name, () => seconds.push(t.second()));
      }
    });
    await t.flow.delay({ tokens: 100 });
    await t.skip("1s");
    await t.call.delay({ tokens: 50 }, { priority: 9 });
    await t.skip("29s");
    await t.app.limits.pause("llm", "15s");
    await t.skip("5m");
    expect([seconds, t.starts]).toEqual([[20, 45], ["50@60"]]);
  });

  test("the real cost is that of the run, and a replay does not set it again", async () => {
    await using t = await open(async (ctx) => {
      ctx.setCost(90);
      await ctx.sleep("one", "20s");
      await ctx.step("call", () => ctx.setCost(30));
      await ctx.sleep("two", "20s");
    });
    await t.flow.delay({ tokens: 80 });
    const used: number[] = [];
    for (const time of ["10s", "20s", "20s", "11s"] as const) {
      await t.skip(time);
      used.push(await t.used());
    }
    expect(used).toEqual([90, 30, 30, 0]);
  });

  test("a manual retry and a new round pay again, and an undo does not", async () => {
    let fails = true;
    const loop = defineTask({
      name: "loop",
      limit: LLM,
      async run(input: Call, ctx) {
        await ctx.step("book", () => 1, { undo: () => {} });
        await ctx.step("pay", () => {
          if (fails) throw new Error("Declined.");
        });
        return input.real ? undefined : again({ tokens: 25, real: 1 });
      },
    });
    await using t = await testApp({ tasks: [loop], logger: false });
    const task = await loop.delay({ tokens: 10 });
    await t.until(task.settle());
    expect((await t.app.limits.get("llm")).used).toBe(10);
    fails = false;
    await t.app.tasks.retry(task.id);
    await t.skip("5s");
    expect((await t.app.limits.get("llm")).used).toBe(45);
  });

  test("child tasks and the tasks of a map pay their own costs", async () => {
    await using t = await open(async (ctx): Promise<void> => {
      await ctx.run(t.call, { tokens: 50 });
      await ctx.map(t.call, [{ tokens: 40 }, { tokens: 30 }], { as: "rest" });
    });
    await t.run(t.flow, { tokens: 0 });
    expect(t.starts).toEqual(["50@0", "40@0", "30@60"]);
  });

  test("a chunk cannot share one fixed cost", async () => {
    const map: Flow = (ctx) => ctx.map(t.call, [{ tokens: 1 }], { chunk: 5 });
    await using t = await open(map, { across: "llm", starts: "100/1m", cost: 5 });
    await expect(t.run(t.flow, { tokens: 0 })).rejects.toThrow(/a budget, so it cannot be chunked/);
  });

  test.each(["run", "map"])("ctx.%s refuses a cost above the whole budget", async (method) => {
    const input = { tokens: 101 };
    await using t = await open((ctx): unknown =>
      method === "run" ? ctx.run(t.call, input) : ctx.map(t.call, [input]),
    );
    await expect(t.run(t.flow, { tokens: 0 })).rejects.toThrow(/limit.cost is 101/);
  });
});

describe("costs that cannot be paid", () => {
  test.each([-1, Number.NaN, Number.POSITIVE_INFINITY, "5", undefined])(
    "%s is no cost",
    async (bad) => {
      await using t = await open((ctx) => ctx.setCost(bad as number));
      const limit = { starts: "9/1m", cost: () => bad as number };
      await t.restart({ tasks: [defineTask({ name: "bad", limit, run() {} })] });
      await expect(t.app.tasks.enqueue("bad")).rejects.toThrow(
        /limit.cost must be a number from 0/,
      );
      const run = runHandler(t.flow, { tokens: 1 });
      if (Number.isNaN(bad)) await run;
      else await expect(run).rejects.toThrow(/cost in setCost must be/);
    },
  );

  test("a cost needs starts, and all tasks of a budget need a cost", async () => {
    const define = (name: string, limit: LimitsOption<Call>) =>
      defineTask<Call>({ name, limit, run() {} });
    expect(() => define("a", { running: 2, cost })).toThrow(/limit.cost requires starts/);
    await using world = createWorld();
    const tasks = [define("a", LLM), define("b", { across: "llm", starts: "100/1m" })];
    await expect(world.app(tasks)).rejects.toMatchObject({ code: "LIMIT_CONFLICT" });
  });

  test("a cost above the whole budget is refused", async () => {
    await using t = await open();
    const input = { tokens: 101 };
    await expect(t.call.delay(input)).rejects.toThrow("limits set llm --key a --starts 101/1m");
    await expect(t.calls(1, 101)).rejects.toMatchObject(INVALID);
    const schedule = t.app.schedules.create("big", { task: t.call, input, every: "1h" });
    await expect(schedule).rejects.toMatchObject(INVALID);
    expect(await t.enqueued()).toEqual([]);
    const later = await t.call.delay({ tokens: 1 }, { in: "1h" });
    await expect(t.app.tasks.edit(later.id, { input })).rejects.toMatchObject(INVALID);
  });

  test("tasks above a lowered budget step aside until it is raised", async () => {
    await using t = await open();
    await t.app.limits.pause("llm");
    const [heavy] = await t.calls(...Array.from({ length: 300 }, () => 80), 10);
    await t.app.limits.set("llm", { starts: "50/1m" });
    await t.app.limits.resume("llm");
    await t.skip("20s");
    expect(t.starts).toEqual(["10@0"]);
    expect((await t.app.tasks.why(heavy?.id ?? "")).reasons).toMatchObject([
      { code: "over-budget", remedy: "etask limits set llm --key a --starts 80/1m" },
    ]);
    await t.app.limits.set("llm", { starts: "90/1m" });
    await t.skip("1s");
    expect(t.starts).toEqual(["10@0", "80@20"]);
  });
});

describe("budgets across processes", () => {
  const define = (limit: LimitsOption<Call> = { across: "llm", starts: "100/1m", cost }) =>
    defineTask<Call>({ name: "call", limit, retry: { attempts: 3 }, run() {} });

  test.each([true, false])("the cost follows the input; definition known: %s", async (known) => {
    await using world = createWorld();
    const call = define();
    const app = await world.app([call]);
    const add = () => app.tasks.enqueue("call", { tokens: 50 });
    const [edited, retried] = [await add(), await add()];
    const { tasks, schedules } = known ? app : await world.app([]);
    await tasks.enqueue("call", { tokens: 1 });
    await tasks.edit(edited.id, { input: { tokens: 2 } });
    await retried.cancel();
    await tasks.retry(retried.id, { input: { tokens: 4 } });
    await schedules.create("hourly", { task: "call", input: { tokens: 8 }, every: "1h" });
    await schedules.trigger("hourly");
    await app.createWorker().start();
    await world.drive(world.clock.sleep(5_000));
    expect(await app.limits.get("llm")).toMatchObject({ used: 15, waiting: 0 });
  });

  test("a task enqueued by name fails at once above the whole budget", async () => {
    await using world = createWorld();
    await (await world.app([define()])).createWorker().start();
    const { tasks } = await world.app([]);
    const task = await tasks.enqueue("call", { tokens: 101 });
    await world.drive(task.settle());
    expect(await tasks.get(task.id)).toMatchObject({ state: "failed", attempt: 1, error: INVALID });
  });

  test("app.tasks.take pays, and the Beat removes the record after the key's period", async () => {
    await using world = createWorld();
    const call = define(LLM);
    const app = await world.app([call]);
    const handles = await call.delayMany([{ tokens: 60 }, { tokens: 60 }]);
    const taken = await world.drive(Promise.all(handles.map(({ id }) => app.tasks.take(id))));
    expect(taken.filter(Boolean)).toHaveLength(1);
    await app.limits.set("llm", { key: "a", starts: "100/5m" });
    app.createBeat().start();
    await world.clock.advance(290_000);
    expect(permitsIn(world)).toEqual(["permit/$/llm/a"]);
    await world.clock.advance(200_000);
    expect(permitsIn(world)).toEqual([]);
  });

  test("the Beat removes costs that a wrong clock has dated a year ahead", async () => {
    await using world = createWorld();
    const call = define();
    const app = await world.app([call]);
    const at = world.clock.now() + 365 * 86_400_000;
    const value = encodeRecord({ perMs: 60_000, slices: [[at, at, 100]] });
    await world.store.commit([{ guards: [], writes: [put("permit/$/llm/", value)] }]);
    await app.createWorker().start();
    const task = await call.delay({ tokens: 1 });
    await world.clock.advance(59_000);
    expect((await task.state()).state).toBe("pending");
    await world.clock.advance(300_000);
    expect((await task.state()).state).toBe("succeeded");
  });

  test("a store of the first layout refuses every budget", async () => {
    await using world = createWorld();
    await useFirstLayout(world.store);
    const app = await world.app([]);
    const limit = { starts: "100/1m", cost: 5 };
    const refused = { code: "SCHEMA_VERSION", message: expect.stringContaining("limit.cost") };
    await expect(world.app([define()])).rejects.toMatchObject(refused);
    await expect(app.tasks.enqueue("call", {}, { limit })).rejects.toMatchObject(refused);
    const schedule = app.schedules.create("hourly", { task: "call", every: "1h", limit });
    await expect(schedule).rejects.toMatchObject(refused);
    expect((await app.limits.list()).items).toEqual([]);
  });
});

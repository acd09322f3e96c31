/** A retry keeps the start time that a cancelled task was given, and no other wait. */
import { expect, test } from "vitest";
import {
  type DelayOptions,
  defineTask,
  snooze,
  type TaskContext,
  type TaskHandle,
} from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const DAY_MS = 86_400_000;

interface Case {
  readonly call?: DelayOptions;
  readonly options?: object;
  /** The handler before the cancel. A workflow keeps it afterwards. */
  readonly run?: (ctx: TaskContext) => unknown;
  readonly isWorkflow?: boolean;
  readonly before?: (task: TaskHandle) => Promise<unknown>;
  readonly cancel?: { undo: false };
}

/** Cancels a task. `startDay` says on which day its handler starts after that. */
async function cancelled({ call, options, run, isWorkflow, before, cancel }: Case) {
  const starts: number[] = [];
  let isCancelled = false;
  const charge = defineTask({
    name: "charge",
    ...options,
    run(_: unknown, ctx) {
      if (isCancelled) starts.push(t.clock.now());
      return isCancelled && !isWorkflow ? undefined : run?.(ctx);
    },
  });
  const t = await testApp({ tasks: [charge], logger: false });
  const begunAt = t.clock.now();
  const task = await charge.delay(1, call);
  await t.skip("1m");
  await before?.(task);
  await task.cancel(cancel);
  expect(await t.until(task.settle())).toMatchObject({ state: "cancelled" });
  isCancelled = true;
  const startDay = async () => {
    await t.until(task.settle({ timeout: "9d" }));
    return Math.round(((starts[0] ?? Number.NaN) - begunAt) / DAY_MS);
  };
  return { t, task, startDay, [Symbol.asyncDispose]: () => t[Symbol.asyncDispose]() };
}

const toDay3 = (task: TaskHandle) => task.reschedule({ in: "3d" });
const backoff: Case = {
  options: { retry: { attempts: 2, backoff: () => "2d" } },
  run: () => Promise.reject(new Error("503")),
};
const snoozed: Case = { run: () => snooze("2d") };
const debounced: Case = { options: { debounce: { key: () => "k", wait: "1d" } } };
const asleep: Case = { isWorkflow: true, run: (ctx) => ctx.sleep("trial", "2d") };
const withUndo: Case = {
  isWorkflow: true,
  async run(ctx) {
    await ctx.step("reserve", () => 1, { undo: () => {} });
    await ctx.sleep("trial", "2d");
  },
};

test.each<[string, Case]>([
  ["in", { call: { in: "3d" } }],
  ["in, after a cancel without undos", { call: { in: "3d" }, cancel: { undo: false } }],
  ["in, after an edit", { call: { in: "3d" }, before: (task) => task.setPriority(9) }],
  ["a later time", { call: { in: "1d" }, before: toDay3 }],
  ["an earlier time", { call: { in: "5d" }, before: toDay3 }],
  ["an earlier retry", { call: { in: "3d" }, before: (it) => it.cancel().then(() => it.retry()) }],
  ["the retry of a run", { before: (task) => task.retry({ in: "3d" }) }],
  ["a reschedule in a backoff", { ...backoff, before: toDay3 }],
  [
    "a reschedule in a snooze, after an edit",
    { ...snoozed, before: (task) => toDay3(task).then(() => task.setPriority(9)) },
  ],
  ["a reschedule in a debounce", { ...debounced, before: toDay3 }],
  ["a reschedule in a sleep", { ...asleep, before: toDay3 }],
])("a retry keeps the date from %s", async (_what, given) => {
  await using scene = await cancelled(given);
  await scene.task.retry({ force: true });
  expect(await scene.startDay()).toBe(3);
});

test("the date lasts through the undos of a cancel", async () => {
  await using scene = await cancelled({ ...withUndo, before: toDay3 });
  await scene.task.retry({ force: true });
  expect(await scene.startDay()).toBe(3);
});

test.each<[string, Case]>([
  ["a backoff", backoff],
  ["a backoff, after an edit", { ...backoff, before: (task) => task.setPriority(9) }],
  ["a snooze", snoozed],
  ["a sleep", asleep],
  ["a debounce", debounced],
  [
    "the backoff of a task that was started early",
    {
      ...backoff,
      call: { in: "5d" },
      before: (task) => toDay3(task).then(() => task.reschedule("now")),
    },
  ],
])("a retry starts now after a cancel in %s", async (_what, given) => {
  await using scene = await cancelled(given);
  expect(await scene.task.retry({ dryRun: true, force: true })).not.toHaveProperty("dueAt");
  await scene.task.retry({ force: true });
  expect(await scene.startDay()).toBe(0);
});

test("a retry starts the run of a schedule without its jitter", async () => {
  await using t = await testApp({ tasks: [defineTask({ name: "report", run: () => 1 })] });
  const at = new Date(t.clock.now() + 1_000);
  await t.app.schedules.create("s", { task: "report", at, jitter: "1d" });
  await t.skip("2s");
  const id = `s@${at.toISOString()}`;
  expect(await t.app.tasks.get(id)).toMatchObject({ state: "scheduled" });
  await t.app.tasks.cancel(id);
  expect(await t.app.tasks.retry(id)).not.toHaveProperty("dueAt");
});

test.each([
  [0, 0],
  ["1d", 1],
] as const)("a retry with in: %s replaces the date", async (delay, day) => {
  await using scene = await cancelled({ call: { in: "3d" } });
  expect(await scene.t.app.tasks.retry(scene.task.id, { in: delay })).not.toHaveProperty("dueAt");
  expect(await scene.startDay()).toBe(day);
});

test("a date that has come is not kept", async () => {
  await using scene = await cancelled({ call: { in: "1d" } });
  await scene.t.skip("2d");
  expect(await scene.t.app.tasks.retry(scene.task.id)).not.toHaveProperty("dueAt");
  expect(await scene.startDay()).toBe(2);
});

test("the plan, the receipt and the report have the date, and time limits count from it", async () => {
  const charge = defineTask({ name: "charge", totalTimeout: "1h", run: () => 1 });
  await using t = await testApp({ tasks: [charge] });
  const dueAt = new Date(t.clock.now() + 30 * DAY_MS);
  const task = await charge.delay(undefined, { at: dueAt });
  const { id } = task;
  await task.cancel();
  expect(await task.retry({ dryRun: true })).toMatchObject({ dueAt });
  const report = await t.app.tasks.retryMany({ state: "cancelled", dryRun: true });
  expect(report.scheduled).toEqual([{ id, dueAt }]);
  expect(await t.app.tasks.retry(id)).toMatchObject({ dueAt });
  const deadlineAt = new Date(dueAt.getTime() + 3_600_000);
  expect(await task.state()).toMatchObject({ state: "scheduled", dueAt, deadlineAt });
});

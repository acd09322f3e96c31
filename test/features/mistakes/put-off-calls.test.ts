/** A call to an agent that was put off never counts as done. */
import { expect, test } from "vitest";
import { defineTask, retryAt, snooze, type TaskContext } from "../../../src/index.ts";
import { RpcTask, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { noteMistakes } from "../../support/mistakes.ts";

const CALL = { agent: "off", method: "format" };
const ADVICE = /ctx\.run.*ifAbsent/;
const format = rpcTask<number>({ name: "format", ...CALL });
const retry = { attempts: 3 };
const taskOf = (run: (ctx: TaskContext) => unknown) =>
  defineTask({ name: "task", retry, run: (_: number, ctx) => run(ctx) });

class Field extends RpcTask<number> {
  readonly name = "task";
  override run = async (input: number, ctx: TaskContext) => void (await super.run(input, ctx));
}

const drop = async (ctx: TaskContext) => void (await format.run(1, ctx));

test.each([
  [
    "wrapper",
    format.derive({ name: "task", retry, run: async (base, n, ctx) => void (await base(n, ctx)) }),
  ],
  ["subclass", new Field(CALL)],
  ["handler", taskOf(drop)],
  ["step", taskOf((ctx) => ctx.step("a", () => drop(ctx)))],
  ["workflow", taskOf((ctx) => drop(ctx).then(() => ctx.sleep("a", "1s")))],
])("put off: a %s that goes on fails", async (_, task) => {
  using mistakes = noteMistakes();
  await using t = await testApp({ tasks: [task], logger: false });
  const handle = await task.delay(1);
  await t.clock.advance("1m");
  const error = { message: expect.stringMatching(ADVICE) };
  expect(await handle.state()).toMatchObject({ state: "failed", attempt: 1, error });
  expect(mistakes.seen).toEqual([]);
  await expect(runHandler(task, 1)).rejects.toThrow(ADVICE);
});

test("put off: no new step runs, even after a catch, and nothing is undone", async () => {
  const done: string[] = [];
  const task = taskOf(async (ctx) => {
    await ctx.step("reserve", () => 1, { undo: () => done.push("undo") });
    await drop(ctx);
    for (const name of ["mount", "report"]) {
      await (async () => ctx.step(name, () => done.push(name)))().catch(() => {});
    }
  });
  await using t = await testApp({ tasks: [task], logger: false });
  await expect(t.run(task, 1)).rejects.toThrow(ADVICE);
  expect(done).toEqual([]);
});

test("put off: only its step, or its input of a chunk, fails", async () => {
  const item = defineTask({ name: "item", run: (n: number, ctx) => (n === 1 ? drop(ctx) : n) });
  const task = taskOf(async (ctx) => {
    const caught = await ctx.step("a", () => drop(ctx)).catch(() => "step");
    return [caught, await ctx.map(item, [1, 2], { chunk: 2 }).catch(() => "map")];
  });
  await using t = await testApp({ tasks: [task, item], logger: false });
  expect(await t.run(task, 1)).toEqual(["step", "map"]);
});

test("put off: a replay that had passed the call only warns", async () => {
  using mistakes = noteMistakes();
  let hasPassed = false;
  const task = taskOf(async (ctx) => {
    if (hasPassed) await drop(ctx);
    await ctx.step("mount", () => (hasPassed = true));
    await ctx.sleep("wait", "1h");
    return ctx.step("report", () => "done");
  });
  await using t = await testApp({ tasks: [task], logger: false });
  expect(await t.run(task, 1)).toBe("done");
  const at = expect.stringContaining("put-off-calls.test.ts");
  const warning = expect.stringMatching(ADVICE);
  expect(mistakes.seen).toMatchObject([{ kind: "call-put-off", warning, at }]);
});

test("put off: errors and returned directives count as ever", async () => {
  using mistakes = noteMistakes();
  const after = (end: () => unknown) =>
    runHandler(
      taskOf((ctx) => drop(ctx).then(end)),
      1,
    );
  expect(await runHandler(format, 1)).toMatchObject({ unbegun: true });
  expect(await after(() => snooze("1s"))).toEqual(snooze("1s"));
  expect(await after(() => retryAt("1s"))).toEqual(retryAt("1s"));
  await expect(after(() => Promise.reject(new Error("own")))).rejects.toThrow(/^own$/);
  expect(mistakes.seen).toEqual([]);
});

/** A call of the task's own would fail it before its result is checked. */
const waitOfAnother = () => runHandler(format, 1);

test.each([false, true])(
  "put off: a result with the wait is refused (step: %s)",
  async (inStep) => {
    const wait = await waitOfAnother();
    const nest = () => ({ all: [{ ...Object(wait) }] });
    const task = taskOf((ctx) => (inStep ? ctx.step("a", nest) : nest()));
    await using t = await testApp({ tasks: [task], logger: false });
    await expect(t.run(task, 1)).rejects.toThrow(/result\.all\[0\] .*the wait.*ctx\.run.*ifAbsent/);
  },
);

test("put off: a copy of the context does not hide the call", async () => {
  const task = rpcTask({ name: "copied", agent: "off", method: "format" }).derive({
    run: async (base, input, ctx) => void (await base(input, { ...ctx, signal: ctx.signal })),
  });
  await using t = await testApp({ tasks: [task], logger: false });
  await expect(t.run(task)).rejects.toThrow("was put off");
});

const COPIES = [structuredClone, (value: unknown) => JSON.parse(JSON.stringify(value))];

test.each(COPIES)("put off: a wrapper that keeps a copy of the wait waits (%#)", async (copy) => {
  const task = format.derive({
    name: "task",
    async run(base, n, ctx) {
      const returned = await base(n, ctx);
      expect(copy(returned)).toMatchObject({ unbegun: true });
      return returned;
    },
  });
  await using t = await testApp({ tasks: [task], logger: false });
  const handle = await task.delay(1);
  await t.clock.advance("1s");
  expect(await handle.state()).toMatchObject({ state: "scheduled" });
});

test.each(COPIES)("put off: a result with a copy of the wait is refused (%#)", async (copy) => {
  const wait = await waitOfAnother();
  const task = taskOf(() => ({ report: copy(wait) }));
  await using t = await testApp({ tasks: [task], logger: false });
  await expect(t.run(task, 1)).rejects.toThrow(/result\.report .*the wait/);
});

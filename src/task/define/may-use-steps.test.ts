import { expect, test } from "vitest";
import { mayBeWorkflow, mayUseSteps } from "./may-use-steps.ts";
import { BaseTask, defineTask } from "./task.ts";

test.each([
  "() => 1",
  "async n => n * 2",
  "async (order) => order.step",
  "function send({ to, body: { text }, retries = 3 }) { return to; }",
  "async run([first, ...rest]) {}",
  "(n, ctx) => n",
  "(n, ctx) => ctx.progress(n) ?? fetch(n, { signal: ctx?.signal })",
  "async run(n,\n  ctx     ,\n) { const { log, signal: stop } = ctx; log(context); }",
  "(n, { progress, app: own }) => progress(n)",
  "(e,$)=>$.log(e.$t)",
])("is no workflow: %s", (text) => {
  expect(mayBeWorkflow(text)).toBe(false);
});

test.each([
  "(n, ctx) => ctx.step(n, work)",
  "(n, ctx) => helper(ctx)",
  "(n, ctx) => helper({ ...ctx })",
  "(n, ctx) => ctx[method](n)",
  "(n, ctx) => ctx.logins.step(n)",
  "(n, ctx) => ctx.addedByMiddleware(n)",
  "(n, ctx) => { const { log, sleep } = ctx; }",
  "(n, ctx) => { const same = ({ log } = ctx); }",
  "(n, { log, step }) => step(n)",
  "(n, { log, ...rest }) => rest.step(n)",
  "(n, ctx = fallback) => helper(ctx)",
  "(n = f(), ctx) => helper(ctx)",
  '({ a = "}) " }, ctx) => helper(ctx)',
  "(n /* ) */, ctx) => helper(ctx)",
  "(...args) => inner(...args)",
  "(n, ...rest) => inner(n, ...rest)",
  "(base, n, ctx) => base(n, ctx)",
  "function (n) { return inner.apply(this, arguments); }",
  '(n, ctx) => eval("c" + "tx")',
  "function () { [native code] }",
  "(e,$)=>$.run(e)",
])("may be a workflow: %s", (text) => {
  expect(mayBeWorkflow(text)).toBe(true);
});

test("a task counts with its base tasks, and a class with its method", () => {
  const plain = defineTask({ name: "plain", run: (n: number) => n });
  const flow = defineTask({ name: "flow", run: (_: number, ctx) => ctx.sleep("nap", "1s") });
  class Double extends BaseTask<number, number> {
    readonly name = "double";
    run(n: number) {
      return n * 2;
    }
  }
  const tasks = [
    plain,
    plain.derive({ name: "a" }),
    new Double(),
    flow,
    flow.derive({ name: "b" }),
  ];
  expect(tasks.map(mayUseSteps)).toEqual([false, false, false, true, true]);
});

/** Following the advice for `STEP_MISUSED` repeats no work. */
import { expect, test } from "vitest";
import { again, defineTask, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

function orderOf(pay: (ctx: TaskContext) => Promise<unknown>) {
  return defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await pay(ctx);
      await ctx.sleep("packing", "1d");
    },
  });
}

test("misuse advice: a step that has become a child is charged once", async () => {
  let charges = 0;
  const charge = defineTask({ name: "charge", run: () => ++charges });
  const inStep = (ctx: TaskContext) => ctx.step("charge", () => ++charges);
  const order = orderOf(inStep);
  await using t = await testApp({ tasks: [order], logger: false });
  const task = await order.delay(undefined);
  await t.skip("1h");
  await t.restart({ tasks: [charge, orderOf((ctx) => ctx.run(charge))] });
  await expect(t.until(task.result())).rejects.toThrow("for older workflows with ctx.since");
  const fixed = orderOf((ctx) => (ctx.since("child") ? ctx.run(charge) : inStep(ctx)));
  await t.restart({ tasks: [charge, fixed] });
  await t.until(task.result());
  expect(charges).toBe(1);
});

test("misuse advice: why warns of renaming, and offers no --from", async () => {
  const order = orderOf(async (ctx) => {
    for (const item of [1, 2]) await ctx.step("charge", () => item, { formerly: ["pay"] });
  });
  await using t = await testApp({ tasks: [order], logger: false });
  const task = await order.delay(undefined);
  await expect(t.until(task.result())).rejects.toThrow("Keep the name of the first");
  const why = JSON.stringify(await t.app.tasks.why(task.id));
  expect(why).toContain("renames no finished step");
  expect(why).toContain(`etask tasks retry ${task.id} --dry-run`);
  expect(why).not.toContain("--from");
});

test.each(["run", "map"])("misuse advice: ctx.%s goes on once its id is free", async (way) => {
  const charged: number[] = [];
  const charge = defineTask({ name: "charge", run: (item: number) => charged.push(item) });
  const order = orderOf((ctx) => (way === "run" ? ctx.run(charge, 1) : ctx.map(charge, [1])));
  await using t = await testApp({ tasks: [order, charge], logger: false });
  const id = way === "run" ? "order/charge" : "order/charge.00000";
  await t.run(charge, 0, { id });
  const task = await order.delay(undefined, { id: "order" });
  await expect(t.until(task.result())).rejects.toThrow("Retry once that task is gone.");
  await t.app.tasks.remove(id);
  await t.app.tasks.retry(task.id);
  await t.until(task.result());
  expect(charged).toEqual([0, 1]);
});

type StartsOver = (ctx: TaskContext, index: number) => boolean;

test.for<[string, StartsOver]>([
  ["in place of the next step", (_, index) => index === 1_000],
  ["under ctx.since", (ctx, index) => index >= 500 && ctx.since(`round ${index}`)],
])("misuse advice: again() %s at the step limit", { tags: "long" }, async ([, fix]) => {
  const sent: number[] = [];
  const mailerOf = (startsOver: StartsOver) =>
    defineTask({
      name: "mailer",
      async run(first: number, ctx) {
        for (let user = first; user < 1_003; user += 1) {
          if (startsOver(ctx, user - first)) return again(user);
          await ctx.step(`mail ${user}`, () => sent.push(user));
        }
        return "done";
      },
    });
  const mailer = mailerOf(() => false);
  await using t = await testApp({ tasks: [mailer], logger: false, worker: { awake: "5s" } });
  const task = await mailer.delay(0);
  await expect(t.until(task.result())).rejects.toThrow("again(input) in place of that step");
  expect(JSON.stringify(await t.app.tasks.why(task.id))).toContain("not return again() before");
  await t.restart({ tasks: [mailerOf(fix)] });
  await t.app.tasks.retry(task.id, { force: true });
  await t.until(task.result());
  expect(sent).toEqual(Array.from({ length: 1_003 }, (_, user) => user));
});

test("misuse advice: a fix that starts over too early pauses", async () => {
  const sent: number[] = [];
  const mailerOf = (perRound: number) =>
    defineTask({
      name: "mailer",
      async run(first: number, ctx) {
        for (let user = first; user < 4; user += 1) {
          if (user - first === perRound) return again(user);
          const name = `mail ${user % 3}`;
          await ctx.step(name, () => sent.push(user), { formerly: [`old ${name}`] });
        }
        return "done";
      },
    });
  const mailer = mailerOf(10);
  await using t = await testApp({ tasks: [mailer], logger: false });
  const task = await mailer.delay(0);
  await expect(t.until(task.result())).rejects.toThrow("two steps named");
  await t.restart({ tasks: [mailerOf(2)] });
  await t.app.tasks.retry(task.id, { force: true });
  await expect(t.skip("1m")).rejects.toMatchObject({ code: "REPLAY_DIVERGED" });
  expect(sent).toEqual([0, 1, 2]);
});

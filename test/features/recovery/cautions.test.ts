/** The plan of a retry has a caution for work that may be done, which a person must force. */
import { once } from "node:events";
import { expect, test } from "vitest";
import { z } from "zod";
import { defineTask } from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";

/** The bank pays, and its gateway answers with an error. */
function definePayout({ clock }: World) {
  const paid: number[] = [];
  const payout = defineTask({
    name: "payout",
    atMostOnce: true,
    input: z.number(),
    run: async (amount) => {
      paid.push(amount);
      await clock.sleep(1_000);
      if (amount > 0) throw new Error("504 Gateway Timeout");
    },
  });
  return { paid, payout };
}

async function started(world: World, tasks: Parameters<World["app"]>[0]) {
  const app = await world.app(tasks);
  await app.createWorker().start();
  const planOf = async (id: string, options = {}) => {
    await world.drive(app.tasks.handle(id).settle());
    return app.tasks.retry(id, { ...options, dryRun: true });
  };
  return { app, planOf };
}

const begun = (names: string) => [
  expect.stringContaining(`reruns ${names}, which has atMostOnce and had begun. Check whether`),
];
const refused = (names: string) => [
  expect.stringContaining(`reruns ${names}, whose result was refused`),
];

test("cautions: a task with atMostOnce that threw is retried only by id and force", async () => {
  await using world = createWorld();
  const { paid, payout } = definePayout(world);
  const { app, planOf } = await started(world, [payout]);
  await payout.delay(1, { id: "p" });
  const { warnings, cautions } = await planOf("p");
  expect([warnings, cautions]).toEqual([[], begun("p")]);
  expect(cautions?.[0]).toMatch(/etask tasks resolve p --result JSON$/);
  const report = await app.tasks.retryMany({ skipCautions: true });
  expect(report).toMatchObject({ retried: 0, skipped: 1, warned: [{ id: "p", cautions }] });
  expect(await app.tasks.retryMany({ force: true })).toMatchObject({ ids: [] });
  await app.tasks.retry("p", { force: true });
  await planOf("p");
  expect(paid).toEqual([1, 1]);
  await expect(app.tasks.retryMany({ skipCautions: "yes" as never })).rejects.toThrow(
    /skipCautions must be/,
  );
});

test("cautions: a success has one, and a task that never began has none", async () => {
  await using world = createWorld();
  const { payout } = definePayout(world);
  const { app, planOf } = await started(world, [payout]);
  await payout.delay(0, { id: "paid" });
  await (await payout.delay(1, { id: "cancelled", in: "1h" })).cancel();
  await (await world.app([])).tasks.enqueue("payout", "much", { id: "invalid" });
  expect((await planOf("paid")).cautions).toEqual([expect.stringContaining("has succeeded")]);
  expect(await planOf("cancelled")).not.toHaveProperty("cautions");
  expect(await planOf("invalid")).not.toHaveProperty("cautions");
  expect((await app.tasks.retryMany({ skipCautions: true })).ids).toEqual(["invalid"]);
});

test("cautions: stay if a retry is cancelled in time, and the task can be resolved", async () => {
  await using world = createWorld();
  const { payout } = definePayout(world);
  const { app, planOf } = await started(world, [payout]);
  await payout.delay(1, { id: "p" });
  await planOf("p");
  await app.tasks.retry("p", { in: "1h", force: true });
  await app.tasks.cancel("p");
  expect((await planOf("p")).cautions).toEqual(begun("p"));
  await app.tasks.resolve("p", { result: null });
  expect(await app.tasks.get("p")).toMatchObject({ state: "succeeded" });
});

test("cautions: name the steps at any depth and in maps, but none that is resolved", async () => {
  await using world = createWorld();
  const { paid, payout } = definePayout(world);
  const batch = defineTask({
    name: "batch",
    run: async (_: null, ctx) => {
      await ctx.map(payout, [0, 1, 2]);
    },
  });
  const month = defineTask({ name: "month", run: (_: null, ctx) => ctx.run(batch, null) });
  const { app, planOf } = await started(world, [payout, batch, month]);
  await month.delay(null, { id: "m" });
  const both = begun("m/batch/payout.00001, m/batch/payout.00002");
  expect(await planOf("m")).toMatchObject({ warnings: [], cautions: both });
  expect(paid).toEqual([0, 1, 2]);
  expect((await planOf("m", { from: "batch" })).cautions).toEqual(both);
  const resolved = await app.tasks.resolve("m/batch/payout.00001", { result: null, dryRun: true });
  expect(resolved.cautions).toEqual(begun("m/batch/payout.00002"));
});

test("cautions: none for a step that was undone, or that a warning names", async () => {
  await using world = createWorld();
  const { payout } = definePayout(world);
  const order = defineTask({
    name: "order",
    run: async (undoes: boolean, ctx) => {
      await ctx.run(payout, 0, undoes ? { undo: () => {} } : {});
      await ctx.step("mail", () => Promise.reject(new Error("No mail.")));
    },
  });
  const { planOf } = await started(world, [payout, order]);
  await order.delay(true, { id: "undone" });
  await order.delay(false, { id: "kept" });
  expect(await planOf("undone")).toEqual({ reruns: ["payout", "mail"], keeps: [], warnings: [] });
  const repeated = await planOf("kept", { from: "payout" });
  expect(repeated.warnings).toEqual([expect.stringContaining("has atMostOnce, has succeeded")]);
  expect(repeated).not.toHaveProperty("cautions");
});

test.for([
  ["is no JSON", () => new Response("sent")],
  ["is too large", () => "x".repeat(2 ** 21)],
  ["is too deep", () => Array.from({ length: 200 }).reduce((inner) => [inner], [])],
] as const)("cautions: a task, step or chunk whose result %s", async ([, result]) => {
  await using world = createWorld();
  const send = defineTask({ name: "send", run: (_: null): unknown => result() });
  const flow = defineTask({
    name: "flow",
    run: async (kind: string, ctx) => {
      if (kind === "step") return ctx.step("send", (): unknown => result());
      if (kind === "child") return ctx.run(send, null);
      return ctx.map(send, [null, null], { chunk: 2 });
    },
  });
  const { planOf } = await started(world, [send, flow]);
  await send.delay(null, { id: "task" });
  for (const id of ["step", "child", "chunk"]) await flow.delay(id, { id });
  expect(await planOf("task")).toMatchObject({ warnings: [], cautions: refused("task") });
  expect((await planOf("step")).cautions).toEqual(refused('"send"'));
  expect((await planOf("child")).cautions).toEqual(refused("child/send"));
  expect((await planOf("chunk")).cautions).toEqual(refused("chunk/send.00000"));
});

test("cautions: a result that throws while it is stored is refused, after one run", async () => {
  await using world = createWorld();
  let runs = 0;
  const toJSON = () => {
    throw new Error("the session is closed");
  };
  const pay = defineTask({ name: "pay", run: (_: null) => ({ receipt: { toJSON }, n: ++runs }) });
  const { app, planOf } = await started(world, [pay]);
  await pay.delay(null, { id: "p" });
  expect([(await planOf("p")).cautions, runs]).toEqual([refused("p"), 1]);
  expect((await app.tasks.get("p"))?.error?.cause?.message).toBe("the session is closed");
});

test("cautions: none if another value than the result was refused", async () => {
  await using world = createWorld();
  const send = defineTask({ name: "send", run: (_: unknown) => {} });
  const start = defineTask({ name: "start", run: (_: null) => send.delay(new Map()) });
  const { app, planOf } = await started(world, [send, start]);
  await start.delay(null, { id: "s" });
  expect(await planOf("s")).not.toHaveProperty("cautions");
  expect((await app.tasks.get("s"))?.error?.code).toBe("NOT_JSON");
});

/** Ignores a cancel, and works for an hour. */
function defineDeaf({ clock }: World) {
  return defineTask({ name: "deaf", run: () => clock.sleep(3_600_000) });
}

const notStopped = (name: string) => [
  expect.stringContaining(`reruns ${name}, whose handler had not stopped when it was cancelled`),
];

test("cautions: a handler that has ignored its cancel has one, and one that obeyed has none", async () => {
  await using world = createWorld();
  const deaf = defineDeaf(world);
  const polite = defineTask({
    name: "polite",
    run: (_: undefined, { signal }) => once(signal, "abort").then(() => signal.throwIfAborted()),
  });
  const { app, planOf } = await started(world, [deaf, polite]);
  const handles = [
    await deaf.delay(undefined, { id: "d" }),
    await polite.delay(undefined, { id: "p" }),
  ];
  await world.clock.advance("1s");
  for (const handle of handles) await world.drive(handle.cancel());
  expect((await planOf("d")).cautions).toEqual(notStopped("d"));
  await expect(app.tasks.retry("d")).rejects.toMatchObject({ code: "RETRY_REFUSED" });
  expect(await planOf("p")).not.toHaveProperty("cautions");
  await world.clock.advance("1h");
});

test("cautions: so has the handler of a child task, also in a retry from its step", async () => {
  await using world = createWorld();
  const deaf = defineDeaf(world);
  const order = defineTask({ name: "order", run: (_: undefined, ctx) => ctx.run(deaf) });
  const { planOf } = await started(world, [deaf, order]);
  const handle = await order.delay(undefined, { id: "o" });
  await world.clock.advance("1s");
  await world.drive(handle.cancel());
  await world.clock.advance("1m");
  expect((await planOf("o")).cautions).toEqual(notStopped("o/deaf"));
  expect((await planOf("o", { from: "deaf" })).cautions).toEqual(notStopped("o/deaf"));
  await world.clock.advance("1h");
});

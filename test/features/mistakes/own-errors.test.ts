/** A workflow's `catch` does not hide the errors of etask itself. */
import { once } from "node:events";
import { expect, test } from "vitest";
import { defineTask, FinalError, type StepContext, type TaskContext } from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/index.ts";
import { noteMistakes } from "../../support/mistakes.ts";
import { createWorld, type World } from "../../support/world.ts";

const unstorable = () => ({ fees: new Map([["card", 3]]) });
const child = defineTask({ name: "child", run: (input: unknown) => input });
const mapped = defineTask({ name: "mapped", run: (_: number) => unstorable() });

type Charge = (ctx: TaskContext, did: string[]) => unknown;

/** An order whose `catch` is meant for a declined card. */
function defineOrder(charge: Charge) {
  const did: string[] = [];
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await ctx.step("reserve", () => {}, { undo: () => did.push("released") });
      try {
        await charge(ctx, did);
      } catch {
        await ctx.step("decline", () => did.push("declined"));
        await ctx.sleep("wait", "2m");
        return "declined";
      }
      await ctx.step("ship", () => did.push("shipped"));
      return "shipped";
    },
  });
  return { order, did };
}

async function start(world: World, order: ReturnType<typeof defineOrder>["order"]) {
  const app = await world.app([order, child, mapped]);
  await world.drive(app.createWorker({ awake: 0 }).start());
  return app;
}

async function endOf(charge: Charge) {
  await using world = createWorld();
  using mistakes = noteMistakes();
  const { order, did } = defineOrder(charge);
  await start(world, order);
  const handles = [await order.delay(undefined), await order.delay(undefined)];
  const [end] = await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  return { ...end, did: [...new Set(did)], mistakes: mistakes.seen };
}

const withUndo: Charge = (ctx, did) =>
  ctx.step("charge", unstorable, { undo: () => did.push("refunded") });

const INVALID: Record<string, Charge> = {
  "an unknown option": (ctx) => ctx.step("charge", () => {}, { retries: 3 } as never),
  "a wrong duration": (ctx) => ctx.sleep("pause", "soon" as never),
  "a wrong option of a child": (ctx) => ctx.run(child, 1, { priority: 99 }),
  "a wrong option of a map": (ctx) => ctx.map(child, [1], { priority: 99 }),
  "a wrong timeout of a callback": (ctx) => ctx.callback("approve", { timeout: "soon" as never }),
};

const settled: Charge = (ctx) => Promise.allSettled([(async () => ctx.sleep("a", "x" as never))()]);

test.each<[string, Charge]>([
  ...Object.entries(INVALID),
  ["an invalid option in Promise.allSettled", settled],
  ["a name that is taken", (ctx) => ctx.step("reserve", () => {}, { formerly: ["hold"] })],
])("catch: %s pauses an order that has undos, until a deploy mends it", async (_, call) => {
  await using world = createWorld();
  let charge = call;
  const { order, did } = defineOrder((...given) => charge(...given));
  await start(world, order);
  const handle = await order.delay(undefined);
  await world.clock.advance("10m");
  const paused = { state: "scheduled", error: { code: "STEP_MISUSED" } };
  expect(await world.drive(handle.state())).toMatchObject(paused);
  charge = () => {};
  await world.drive(handle.retry());
  expect(await world.drive(handle.result())).toBe("shipped");
  expect(did).toEqual(["shipped"]);
});

test("catch: without undos, an invalid option fails the workflow", async () => {
  await using world = createWorld();
  const run = (_: undefined, ctx: TaskContext) => settled(ctx, []);
  const order = defineTask({ name: "order", run: run as () => Promise<"shipped"> });
  await start(world, order);
  const end = await world.drive((await order.delay(undefined)).settle());
  expect(end).toMatchObject({ state: "failed", error: { code: "STEP_MISUSED" } });
});

test.each<[string, Charge]>([
  ["the input of a child", (ctx) => ctx.run(child, new Map())],
  ["the result of an input of a chunk", (ctx) => ctx.map(mapped, [1, 2], { chunk: 2 })],
])("catch: %s is only logged", async (_, charge) => {
  const end = await endOf(charge);
  expect(end).toMatchObject({ result: "declined", mistakes: [{ kind: "unstorable" }] });
});

test("catch: an unstorable result with an undo ends the workflow until it is resolved", async () => {
  await using world = createWorld();
  const { order, did } = defineOrder(withUndo);
  const app = await start(world, order);
  const handle = await order.delay(undefined);
  const error = { code: "STEP_FAILED", step: "charge", cause: { code: "NOT_JSON" } };
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed", error });
  expect(did).toEqual(["released"]);

  await world.drive(app.tasks.resolve(handle.id, { step: "charge", result: {}, force: true }));
  expect(await world.drive(handle.result())).toBe("shipped");
  expect(did).toEqual(["released", "shipped"]);
});

test("catch: a step that runs beside such a result is undone too", async () => {
  const both: Charge = (ctx, did) => {
    const book = ({ signal }: StepContext) => once(signal, "abort").then(() => "booked");
    const booking = ctx.step("book", book, { undo: () => did.push("unbooked") });
    return Promise.allSettled([booking, withUndo(ctx, did)]);
  };
  expect(await endOf(both)).toMatchObject({ state: "failed", did: ["unbooked", "released"] });
});

test("catch: a workflow that has passed an invalid option goes on", async () => {
  await using world = createWorld();
  let charge: Charge = () => Promise.reject(new Error("Declined."));
  const { order, did } = defineOrder((...given) => charge(...given));
  await start(world, order);
  const handle = await order.delay(undefined);
  await world.clock.advance("1m");
  charge = INVALID["a wrong duration"] as Charge;
  expect(await world.drive(handle.result())).toBe("declined");
  expect(did).toEqual(["declined"]);
});

test("catch: the step's own error is no mistake, whatever its code", async () => {
  const decline = () => {
    throw Object.assign(new FinalError("Too large for the bank."), { code: "PAYLOAD_TOO_LARGE" });
  };
  const end = await endOf((ctx) => ctx.step("charge", decline, { undo() {} }));
  expect(end).toMatchObject({ result: "declined", mistakes: [] });
});

test("catch: runHandler applies the same rules", async () => {
  const invalid = defineOrder(INVALID["a wrong duration"] as Charge);
  const refused = runHandler(invalid.order, undefined);
  await expect(refused).rejects.toMatchObject({ code: "STEP_MISUSED" });
  const { order, did } = defineOrder(withUndo);
  const failed = runHandler(order, undefined);
  await expect(failed).rejects.toMatchObject({ code: "STEP_FAILED", step: "charge" });
  expect(did).toEqual(["released"]);
});

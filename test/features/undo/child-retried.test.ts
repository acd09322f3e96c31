/** A child whose undo has failed is retried by itself, after its parent has received that end. */
import { expect, test } from "vitest";
import {
  type BaseTask,
  defineSignal,
  defineTask,
  FinalError,
  type TaskContext,
} from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal("go");
const codeOf = (error: Error) => Object(error.cause).code;

interface Way {
  readonly childId: string;
  /** Runs the child, and returns the code of its error. */
  hear(ctx: TaskContext, child: BaseTask<number, never>): Promise<unknown>;
}

const WAYS = {
  "ctx.run": {
    childId: "p/c",
    hear: (ctx, child) => ctx.run(child, 1, { as: "c" }).catch(codeOf),
  },
  "ctx.map": {
    childId: "p/c.00000",
    async hear(ctx, child) {
      const results = await ctx.map(child, [1], { as: "c", failures: "collect" });
      const codes = [];
      for await (const failure of results.failures()) codes.push(codeOf(failure));
      return codes.join();
    },
  },
} satisfies Record<string, Way>;

/** Runs the parent until it waits for `go`. Once `undo.isBroken` is false, the undo takes 1 min. */
async function parentAsleep({ hear }: Way, then?: (ctx: TaskContext) => Promise<unknown>) {
  const world = createWorld();
  const undo = { isBroken: true };
  const heard: unknown[] = [];
  const child = defineTask({
    name: "child",
    async run(_: number, ctx): Promise<never> {
      await ctx.step("book", () => 1, {
        async undo() {
          if (undo.isBroken) throw new FinalError("cannot undo");
          await world.clock.sleep(60_000);
        },
      });
      throw new FinalError("original");
    },
  });
  const parent = defineTask({
    name: "parent",
    async run(_: undefined, ctx) {
      const code = await hear(ctx, child);
      heard.push(code);
      await ctx.step(code === "UNDO_FAILED" ? "page" : "refund", () => code);
      await ctx.waitFor(go);
      await then?.(ctx);
      return code;
    },
  });
  const app = await world.app([parent, child]);
  await app.createWorker({ concurrency: 5, awake: 0 }).start();
  const task = await parent.delay(undefined, { id: "p" });
  await world.until(async () => heard.length > 0 && (await task.state()).asleep === true);
  const isUndone = async (id: string) => (await app.tasks.get(id))?.error?.message === "original";
  const close = { [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
  return { world, app, task, undo, heard, isUndone, ...close };
}

for (const [name, way] of Object.entries(WAYS)) {
  test.for(["while the undo runs", "after the undo", "after two retries", "after a resolve"])(
    `${name}: a replay gets the child's first end %s`,
    async (moment) => {
      await using t = await parentAsleep(way);
      const { world, app } = t;
      if (moment === "after two retries") {
        await app.tasks.retry(way.childId);
        await world.until(async () => (await app.tasks.get(way.childId))?.state === "failed");
      }
      t.undo.isBroken = false;
      if (moment === "after a resolve")
        await app.tasks.resolve(way.childId, { step: "undo of book" });
      else await app.tasks.retry(way.childId);
      if (moment !== "while the undo runs") await world.until(() => t.isUndone(way.childId));
      await t.task.signal(go);
      expect(await world.drive(t.task.settle())).toMatchObject({ result: "UNDO_FAILED" });
      expect(new Set(t.heard)).toEqual(new Set(["UNDO_FAILED"]));
      expect(await t.isUndone(way.childId)).toBe(moment !== "while the undo runs");
      await world.until(() => t.isUndone(way.childId));
    },
  );
}

test("a retry of the parent keeps the first end of a child whose failure it has handled", async () => {
  let isFixed = false;
  await using t = await parentAsleep(WAYS["ctx.run"], (ctx) =>
    ctx.step("last", () => isFixed || Promise.reject(new FinalError("not yet"))),
  );
  t.undo.isBroken = false;
  await t.app.tasks.retry("p/c");
  await t.world.until(() => t.isUndone("p/c"));
  await t.task.signal(go);
  expect(await t.world.drive(t.task.settle())).toMatchObject({ state: "failed" });
  isFixed = true;
  await t.app.tasks.retry("p");
  expect(await t.world.drive(t.task.settle())).toMatchObject({ result: "UNDO_FAILED" });
});

test("a retry from the child's step gets a new end", async () => {
  await using t = await parentAsleep(WAYS["ctx.run"]);
  t.undo.isBroken = false;
  await t.app.tasks.retry("p/c");
  await t.world.until(() => t.isUndone("p/c"));
  await t.task.cancel();
  await t.world.drive(t.task.settle());
  await t.app.tasks.retry("p", { from: "c" });
  await t.world.until(() => t.heard.at(-1) !== "UNDO_FAILED");
  await t.task.signal(go);
  expect(await t.world.drive(t.task.settle())).toMatchObject({ result: "FINAL_ERROR" });
});

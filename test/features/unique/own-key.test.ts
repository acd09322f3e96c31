import { expect, onTestFinished, test } from "vitest";
import { listen } from "../../../src/base/events/events.ts";
import type { ClaimOptions } from "../../../src/task/define/claim.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

type Next = (options?: ClaimOptions) => Promise<unknown>;

/** Runs the first turn of a timer, and returns its end. `next` enqueues the second turn. */
async function firstTurn(claim: ClaimOptions, act: (next: Next, ctx: TaskContext) => unknown) {
  await using world = createWorld();
  const next: Next = (options) =>
    timer.delay(2, options as never).then(({ enqueued }) => enqueued, String);
  const timer = defineTask<number, unknown>({
    name: "timer",
    ...(claim as object),
    async run(turn, ctx) {
      await world.clock.sleep(10);
      return turn === 1 ? act(next, ctx) : undefined;
    },
  });
  const app = await world.app([timer]);
  await app.createWorker().start();
  const first = await world.drive(timer.delay(1));
  return await world.drive(first.result());
}

const REMEDY = /cancel the task itself.*again\(input\).*debounce/;

test.each([true, "always"] as const)("replace: %s refuses a handler's own key", async (replace) => {
  const unique = { key: "game", replace };
  expect(await firstTurn({ unique }, (next) => next())).toMatch(REMEDY);
  expect(await firstTurn({ unique }, (next, ctx) => ctx.step("s", () => next()))).toMatch(REMEDY);
  expect(await firstTurn({ unique: "game" }, (next) => next({ unique }))).toMatch(REMEDY);
  const other = { unique: { key: "other", replace } };
  expect(await firstTurn({ unique }, (next) => next(other))).toBe("created");
});

test("unique: a handler that joins its own task is logged", async () => {
  const joined: unknown[] = [];
  onTestFinished(listen("etask:task:joined-itself", (event) => void joined.push(event)));
  expect(await firstTurn({ unique: { key: "game", again: true } }, (next) => next())).toBe(
    "created",
  );
  expect(joined).toEqual([]);
  expect(await firstTurn({ unique: "game" }, (next) => next())).toBe("joined");
  expect(joined).toEqual([{ id: expect.any(String), name: "timer" }]);
});

test("replace: other code may replace a task while its handler runs", async () => {
  await using world = createWorld();
  const [began, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const run = () => {
    began.resolve();
    return mayEnd.promise;
  };
  const timer = defineTask({ name: "timer", unique: { key: "game", replace: "always" }, run });
  const app = await world.app([timer]);
  await app.createWorker().start();
  await world.drive(timer.delay(undefined));
  await world.drive(began.promise);
  const next = await world.drive(timer.delay(undefined));
  mayEnd.resolve();
  expect((await world.drive(next.settle())).state).toBe("succeeded");
});

/** What the filter `error` finds below a task's own error. */
import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { selectsError } from "../../../src/task/failure-kind.ts";
import type { TaskFilter } from "../../../src/task/query/filter.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";

const reset = () => Object.assign(new Error("socket hang up"), { code: "ECONNRESET" });

class Refused extends Error {}

class FinalByGetter extends Error {
  get final() {
    return true;
  }
}

const ERRORS = {
  own: reset,
  "own-final": () => Object.assign(reset(), { final: true }),
  cause: () => new TypeError("fetch failed", { cause: reset() }),
  refused: () => new Refused("not again", { cause: reset() }),
  "final-class": () => new FinalError("unknown", { cause: reset() }),
  "final-field": () => Object.assign(new Error("unknown", { cause: reset() }), { final: true }),
  "final-getter": () => new FinalByGetter("unknown", { cause: reset() }),
  "final-inside": () => new Error("outer", { cause: new FinalError("inner", { cause: reset() }) }),
};

type Kind = keyof typeof ERRORS;
const KINDS = Object.keys(ERRORS) as Kind[];
const OPEN = ["cause", "own", "own-final", "refused"];

/** Fails a task for each kind of error, which is thrown in a step below `depth` workflows. */
async function failAll(world: World, depth: number) {
  const retry = { noRetry: [Refused] };
  const task = defineTask({
    name: "pay",
    retry,
    async run([kind, left]: [Kind, number], ctx: TaskContext): Promise<void> {
      const fail = () => Promise.reject(ERRORS[kind]());
      if (left > 1) await ctx.run(task, [kind, left - 1]);
      else await (left === 1 ? ctx.step("charge", fail) : fail());
    },
  });
  const app = await world.app([task]);
  await app.createWorker().start();
  for (const id of KINDS) await world.drive((await task.delay([id, depth], { id })).settle());
  return app;
}

const idsOf = ({ items }: { items: readonly { id: string }[] }) => items.map(({ id }) => id).sort();

test.each([0, 1, 2, 5])(
  "filter: a code is not sought below a final error (depth %i)",
  async (depth) => {
    await using world = createWorld();
    const app = await failAll(world, depth);
    const error = "ECONNRESET";
    expect(idsOf(await world.drive(app.tasks.failed({ error })))).toEqual(OPEN);
    expect(idsOf(await world.drive(app.tasks.list({ error, roots: true })))).toEqual(OPEN);

    const named = await world.drive(app.tasks.failed({ error, reason: "no-retry" }));
    const final = await world.drive(app.tasks.failed({ reason: "no-retry" }));
    expect(idsOf(named)).toEqual(idsOf(final));
    expect(idsOf(named)).toContain("final-class");

    const { ids } = await world.drive(app.tasks.retryMany({ error, skipWarnings: true }));
    expect(ids.toSorted()).toEqual(OPEN);
  },
);

test("filter: the commands of findings still select each failed task once", async () => {
  await using world = createWorld();
  const app = await failAll(world, 0);
  const findings = await world.drive(diagnose(world.store, world.clock));
  const selected: string[] = [];
  for (const { fix } of findings) {
    const { filter } = fix as { filter: TaskFilter };
    selected.push(...idsOf(await world.drive(app.tasks.list(filter))));
  }
  expect(selected.toSorted()).toEqual(KINDS.toSorted());
});

test("filter: the final errors that 0.8.0 has stored hide their causes too", () => {
  const cause = { name: "Error", message: "", code: "ECONNRESET" };
  const own = { name: "Error", message: "", cause };
  const step = { name: "StepFailedError", message: "", code: "STEP_FAILED" };
  const selects = (failure: typeof own, reason: "error" | "no-retry") =>
    selectsError("ECONNRESET", { failure, reason, isReasonNamed: false });
  expect(selects(own, "error")).toBe(true);
  expect(selects(own, "no-retry")).toBe(false);
  expect(selects({ ...step, cause }, "no-retry")).toBe(true);
  expect(selects({ ...step, cause: own } as never, "no-retry")).toBe(false);
});

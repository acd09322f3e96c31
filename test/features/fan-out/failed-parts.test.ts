import { expect, test } from "vitest";
import { logEvents } from "../../../src/base/events/event-log.ts";
import { group } from "../../../src/canvas/index.ts";
import { StepFailedError } from "../../../src/task/define/steps.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const row = defineTask({
  name: "row",
  run(index: number) {
    if (index === 13) throw new Error("bad row");
  },
});
const slow = defineTask({ name: "slow", run: (_: number, ctx) => ctx.sleep("nap", "1m") });
const ROWS = Array.from({ length: 20 }, (_, index) => index);

function noteWarnings() {
  const seen: string[] = [];
  return { seen, [Symbol.dispose]: logEvents({ warn: (text) => seen.push(text) }) };
}

test("group: a failed part cancels the others, and Promise.allSettled does not", async () => {
  await using world = createWorld();
  const settled = defineTask({
    name: "settled",
    async run(index: number, ctx) {
      const ends = await Promise.allSettled([ctx.run(row, index), ctx.run(slow, index)]);
      return ends.map(({ status }) => status);
    },
  });
  const app = await world.app([row, slow, settled]);
  await app.createWorker().start();
  await group({ row, slow }).delay(13, { id: "g" });
  expect(await world.drive((await settled.delay(13)).result())).toEqual(["rejected", "fulfilled"]);
  expect(await app.tasks.get("g/slow.slow")).toMatchObject({ state: "cancelled" });
});

test("group: an option gets one warning, and no error", () => {
  using warnings = noteWarnings();
  const untyped = group as (...given: unknown[]) => unknown;
  for (const options of [undefined, 0, { failures: "collect" }, { failures: "collect" }]) {
    untyped({ row, slow }, options);
  }
  expect(warnings.seen).toEqual([expect.stringMatching(/option failures.*Promise\.allSettled/)]);
});

test("map: a failure in a chunk names its input, also in a replay", async () => {
  await using world = createWorld();
  const caught: StepFailedError[] = [];
  const rows = defineTask({
    name: "rows",
    async run(_: undefined, ctx) {
      const error = await ctx.map(row, ROWS, { chunk: 5 }).catch((thrown: unknown) => thrown);
      if (error instanceof StepFailedError) caught.push(error);
      await ctx.sleep("nap", "1m");
      throw error;
    },
  });
  const app = await world.app([rows, row]);
  await app.createWorker().start();
  const handle = await rows.delay(undefined, { id: "w" });
  const message = "The step row failed: input row.00002[3]: Error: bad row";
  await expect(world.drive(handle.result())).rejects.toThrow(message);
  expect(caught.length).toBeGreaterThan(1);
  for (const error of caught) {
    expect(error).toMatchObject({ message, step: "row", cause: { message: "bad row" } });
  }
  const tree = await app.tasks.tree("w");
  expect(tree?.steps[0]?.error?.message).toBe("bad row (input row.00002[3])");
  expect(JSON.stringify(await app.tasks.why("w"))).toContain("row.00002[3]");
});

/** A chunk runs no hook, so a task with one is refused, also through its declaration. */
import { expect, test } from "vitest";
import { declareTask, defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

const REFUSAL = "Task row has onFailed, so each input needs its own task";

function defineImport(failures: "stop" | "collect", onFailed?: () => void) {
  const ran: unknown[] = [];
  const row = declareTask<number, void>({ name: "row", queue: "rows" });
  const run = (input: number) => void ran.push(input);
  const implemented = row.implement({ run, ...(onFailed && { onFailed }) });
  const all = defineTask({
    name: "import",
    run: async (_: undefined, ctx) => void (await ctx.map(row, [1, 2, 3], { chunk: 2, failures })),
  });
  return { ran, implemented, all };
}

test.each(["stop", "collect"] as const)(
  "chunk: a declared task with a hook is refused before it starts (failures: %s)",
  async (failures) => {
    await using world = createWorld();
    const { ran, implemented, all } = defineImport(failures, () => {});
    const [rows, app] = [await world.app([implemented]), await world.app([all])];
    await world.drive(rows.createWorker({ queues: ["rows"] }).start());
    await world.drive(app.createWorker().start());
    const task = await world.drive(all.delay(undefined));
    await expect(world.drive(task.result())).rejects.toThrow(REFUSAL);
    expect([ran, await app.tasks.get(`${task.id}/row.00000`)]).toEqual([[], undefined]);
  },
);

test("chunk: a worker with the hook refuses the chunks that were there before it", async () => {
  await using world = createWorld();
  const { ran, implemented, all } = defineImport("stop", () => {});
  const app = await world.app([all]);
  await world.drive(app.createWorker().start());
  const task = await world.drive(all.delay(undefined));
  await world.until(async () => (await app.tasks.get(`${task.id}/row.00000`)) !== undefined);
  await world.drive((await world.app([implemented])).createWorker({ queues: ["rows"] }).start());
  await expect(world.drive(task.result())).rejects.toThrow(REFUSAL);
  expect(ran).toEqual([]);
});

test("chunk: a declared task without a hook runs", async () => {
  await using world = createWorld();
  const { ran, implemented, all } = defineImport("stop");
  const app = await world.app([implemented, all]);
  await world.drive(app.createWorker({ queues: ["default", "rows"] }).start());
  await world.drive((await world.drive(all.delay(undefined))).result());
  expect(ran.toSorted()).toEqual([1, 2, 3]);
});

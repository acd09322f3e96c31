/** The work of a live reader grows no faster than the number of shown children. */
import { expect, onTestFinished, test, vi } from "vitest";
import { MergedLog } from "../../../src/backend/merged-log.ts";
import { defineTask, FinalError, type TaskContext } from "../../../src/index.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { collect, shownAfter, text } from "./support.ts";

const child = defineTask({
  name: "child",
  async run(kind: string, ctx): Promise<void> {
    if (kind === "nested") await ctx.run(child, "plain", { streams: true });
    else await ctx.stream(text).write("word");
    if (kind === "failing") throw new FinalError("no");
  },
});

const show = (ctx: TaskContext, kind: string, n: number) =>
  ctx.run(child, kind, { as: `child-${n}`, streams: true }).catch(() => {});

/** What a reader in a process of its own reads from the store, and how often it visits a log. */
async function workOf(count: number, kind: string, isParallel: boolean) {
  await using world = createWorld();
  const parent = defineTask({
    name: "parent",
    async run(_: number, ctx) {
      const numbers = Array.from({ length: count }, (_, n) => n);
      if (isParallel) await ctx.all(numbers.map((n) => show(ctx, kind, n)));
      else for (const n of numbers) await show(ctx, kind, n);
    },
  });
  const writer = await troubledApp(world, [parent, child as never]);
  const { app, store } = await troubledApp(world, [], { beat: false });
  const spies = [
    vi.spyOn(MergedLog.prototype, "next", "get"),
    vi.spyOn(MergedLog.prototype, "update"),
  ];
  onTestFinished(() => void vi.restoreAllMocks());
  for (const spy of spies) spy.mockClear();
  const reading = collect((await app.tasks.enqueue("parent", 1)).stream(text));
  reading.catch(() => {});
  await world.clock.settle();
  await world.drive(writer.app.createWorker().start());
  expect(shownAfter(await world.drive(reading))).toHaveLength(kind === "failing" ? 0 : count);
  const visits = spies.reduce((sum, spy) => sum + spy.mock.calls.length, 0);
  return { reads: store.reads.length, entries: store.entriesRead, visits };
}

test.each([
  ["plain", false],
  ["plain", true],
  ["failing", false],
  ["nested", false],
])("ten times the %s children cost ten times the work; in parallel: %s", async (kind, parallel) => {
  const few = await workOf(6, kind, parallel);
  const many = await workOf(60, kind, parallel);
  for (const what of ["reads", "entries", "visits"] as const) {
    expect(many[what] / few[what], what).toBeLessThan(13);
  }
});

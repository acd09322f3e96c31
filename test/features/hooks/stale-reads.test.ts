/** A read that is older than a failure does not show its hook. */
import { expect, test, vi } from "vitest";
import { nextRunAfterHooks } from "../../../src/broker/retry/forgotten-hooks.ts";
import { defineTask } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { readRecords } from "../../../src/task/read/task-reader.ts";
import { isDeferred } from "../../../src/task/records/current.ts";
import { testApp } from "../../../src/testing/index.ts";

test("a new run is deferred when a stale read shows a forgotten step as running", async () => {
  let revision = 0;
  const ship = defineTask({
    name: "ship",
    run: async (): Promise<void> => {
      revision = await currentRevision(t.app.store);
      throw new Error("Sold out.");
    },
    onFailed: (_failed, ctx) => ctx.sleep("provider", "3s"),
  });
  const order = defineTask({
    name: "order",
    run: (_: null, ctx) => ctx.run(ship, undefined).catch(() => "not shipped"),
  });
  await using t = await testApp({ tasks: [ship, order] });
  await order.delay(null, { id: "a" });
  await t.skip("1s");
  const { store } = t.app;
  const { task } = await readRecords(store, "a");
  if (!task?.state) return expect.fail("Task a has no state.");
  const stale = new PassingStore(store);
  vi.spyOn(stale, "range").mockImplementation(async (range, options) => ({
    ...(await store.range(range, { ...options, revision })),
    revision,
  }));

  const last = { ...task, state: task.state };
  const facts = { at: task.state.at, sequence: "0", hasOpenSteps: false };
  const run = await nextRunAfterHooks(stale, last, { is: "restart", signalsRead: 0 }, facts);

  expect(isDeferred(run.state)).toBe(true);
});

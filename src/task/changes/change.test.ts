import { expect, test } from "vitest";
import { losingAnswer } from "../../../test/support/lost-answer.ts";
import { createWorld } from "../../../test/support/world.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { KeyRange, RangeOptions, Revision } from "../../store/store.ts";
import { defineTask } from "../define/task.ts";

/** A task that has failed once, and fails whenever it runs. */
async function failedTask(world: ReturnType<typeof createWorld>) {
  const runs = { count: 0 };
  const format = defineTask({
    name: "format",
    atMostOnce: true,
    run() {
      runs.count += 1;
      throw new Error("The disk is busy.");
    },
  });
  const app = await world.app([format]);
  const worker = app.createWorker();
  await world.drive(worker.start());
  const handle = await world.drive(format.delay(undefined));
  await expect(world.drive(handle.result())).rejects.toThrow("busy");
  return { app, worker, id: handle.id, runs };
}

test("retry: a lost answer does not retry a task again that has failed meanwhile", async () => {
  await using world = createWorld();
  const { id, runs } = await failedTask(world);
  const operator = await world.app([], { beat: false, decorate: losingAnswer(world, "ready/") });
  await world.drive(operator.tasks.retry(id, { force: true }));
  await world.clock.advance(5_000);
  expect(runs.count).toBe(2);
});

test("retry: if the history cannot tell whether it was applied, it says so and stops", async () => {
  await using world = createWorld();
  const { id, runs } = await failedTask(world);
  const operator = await world.app([], { beat: false, decorate: losingAnswer(world, "ready/") });
  const outcome = operator.tasks.retry(id, { force: true }).catch((error) => error);
  await world.clock.advance(2_000);
  world.storage.compact(world.storage.revision);
  expect(await world.drive(outcome)).toMatchObject({
    code: "STORE_UNAVAILABLE",
    applied: "unknown",
    message: expect.stringContaining("etask tasks get"),
  });
  expect(runs.count).toBe(2);
});

test("cancel: a stale read of an earlier end does not spare a retried task", async () => {
  await using world = createWorld();
  const { app, worker, id } = await failedTask(world);
  await world.drive(worker.stop());
  let lagsAt: Revision | undefined;
  class LaggingStore extends PassingStore {
    override get hasLosslessWatches() {
      return false;
    }

    override range(range: KeyRange, options?: RangeOptions) {
      const revision = range.start.startsWith(`task/${id}`) ? lagsAt : undefined;
      if (revision === undefined) return this.below.range(range, options);
      lagsAt = undefined;
      return this.below.range(range, { ...options, revision });
    }
  }
  const decorate = (below: typeof world.store) => new LaggingStore(below);
  const operator = await world.app([], { beat: false, decorate });
  const ended = world.storage.revision;
  await app.tasks.retry(id, { force: true });
  lagsAt = ended;
  expect(await operator.tasks.cancel(id)).toMatchObject({ outcome: "cancelled" });
});

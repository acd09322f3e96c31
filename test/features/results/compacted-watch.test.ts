import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

test("a change of state shows its own state, even if its revision was compacted", async () => {
  await using world = createWorld();
  const job = defineTask({ name: "job", run: () => world.clock.sleep(100) });
  const app = await world.app([job], { beat: false });
  const handles = await job.delayMany([undefined, undefined]);
  const after = world.storage.revision;
  await app.createWorker({ concurrency: 1 }).start();
  for (const handle of handles) await world.drive(handle.result());
  const states: unknown[] = [];
  for await (const { task } of app.tasks.watch({ after })) {
    // The watch has all events by now, but has yet to read the second task.
    world.storage.compact(world.storage.revision);
    if (states.push(task?.state) === 4) break;
  }
  expect(states).toEqual(["running", "succeeded", "running", "succeeded"]);
});

/** What the manual says of a subclass of `BaseTask`. */
import { expect, test } from "vitest";
import { BaseTask, type DelayOptions, defineTask, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

class Scrub extends BaseTask<string, void> {
  readonly name = "scrub";

  run(_way: string, ctx: TaskContext) {
    ctx.advance(30);
    ctx.advance(30);
    throw new Error("Stops at 60 percent.");
  }

  override delay(way: string, options?: DelayOptions) {
    return super.delay(way, { tags: ["overridden"], ...options });
  }
}

test("class: progress adds up, and only delay itself uses its override", async () => {
  const scrub = new Scrub();
  const parent = defineTask({
    name: "parent",
    run: (way: string, ctx) => ctx.run(scrub, way).catch(() => {}),
  });
  await using t = await testApp({ tasks: [scrub, parent], logger: false });
  const handle = await scrub.delay("delay");
  await scrub.delayMany(["many"]);
  await t.app.tasks.enqueue("scrub", "by name");
  await t.app.schedules.create("hourly", { task: scrub, input: "schedule", every: "1h" });
  await t.run(parent, "child");
  await t.skip("61m");

  const tasks = await t.enqueued(scrub);
  expect(tasks).toHaveLength(5);
  expect(tasks.filter(({ tags }) => tags.length > 0)).toMatchObject([{ input: "delay" }]);
  expect((await handle.state()).progress).toMatchObject({ percent: 60 });
});

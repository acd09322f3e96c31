/** Runs the program of the fleet guide that follows the steps of a workflow. */
import { transformSync } from "esbuild";
import { expect, test } from "vitest";
import { type App, defineTask, type TaskView } from "../../../src/index.ts";
import { textOf } from "../../repo/tidy/files.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

type FollowSteps = (app: App, id: string, signal: AbortSignal) => AsyncGenerator<TaskView, void>;

function programOfGuide(): FollowSteps {
  const [text = ""] = /^\/\/ steps\.ts\n.+?(?=^```)/ms.exec(textOf("docs/guides/fleet.md")) ?? [];
  const module = { exports: {} as { followSteps: FollowSteps } };
  new Function("module", transformSync(text, { loader: "ts", format: "cjs" }).code)(module);
  return module.exports.followSteps;
}

test("docs: the tree and a watch of the prefix give the percentage of a step", async () => {
  await using world = createWorld();
  const { task: format, calls } = defineHeldTask("format");
  const replace = defineTask({ name: "replace", run: (_: number, ctx) => ctx.run(format) });
  const app = await world.app([format, replace]);
  await app.createWorker({ drain: 0 }).start();
  await replace.delay(0, { id: "r" });
  await world.until(() => calls.length === 1);
  const report = (percent: number) => {
    calls[0]?.ctx.progress(percent);
    return world.drive(world.clock.sleep(2_000));
  };
  await report(30);
  const steps = programOfGuide()(app, "r", new AbortController().signal);
  expect((await steps.next()).value).toMatchObject({ id: "r/format", progress: { percent: 30 } });
  await report(70);
  expect((await steps.next()).value).toMatchObject({ id: "r/format", progress: { percent: 70 } });
  await steps.return();
});

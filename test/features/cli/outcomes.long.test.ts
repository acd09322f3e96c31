/** Commands report what has happened, which may differ from what was asked for. */
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { defineDeaf } from "../dashboard/outcomes.ts";
import { makeSandbox } from "./command.ts";

test("schedules: a trigger says that it has joined a task, and a preview what it omits", async () => {
  await using sandbox = await makeSandbox();
  const settings = { task: "sync", every: "1d", jitter: "10m", unique: "all" } as const;
  const first = await sandbox.within(async ({ schedules }) => {
    await schedules.create("nightly", settings);
    return (await schedules.trigger("nightly")).id;
  });
  const again = await sandbox.etask("schedules", "trigger", "nightly");
  expect(again).toMatchObject({ code: 0, stdout: first });
  expect(again.stderr).toContain("no new task was created");
  const preview = async () => (await sandbox.etask("schedules", "preview", "nightly")).stderr;
  expect(await preview()).toBe("Jitter delays each run by up to 10m.");
  await sandbox.within(({ schedules }) => schedules.pause("nightly"));
  expect(await preview()).toMatch(/^nightly is paused/);
  expect((await sandbox.etask("schedules", "list")).stdout).toContain("every 1d, jitter 10m");
});

test("tasks cancel: a filter counts apart the tasks that were only asked to stop", async () => {
  await using sandbox = await makeSandbox();
  const deaf = defineDeaf();
  await using app = await createApp({ store: sandbox.store, tasks: [deaf.task], logger: false });
  using _handlers = deaf;
  await app.createWorker().start();
  await deaf.start("a");
  await deaf.task.delay("b", { in: "1h" });
  const { stderr } = await sandbox.etask("tasks", "cancel", "--name", "deaf");
  expect(stderr).toBe("1 cancelled, 1 asked to stop.");
});

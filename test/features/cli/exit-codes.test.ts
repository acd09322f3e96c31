/** A command that waits for a task exits with 0 only if the task has succeeded. */
import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { jsonLines, makeSandbox } from "./command.ts";

const migrate = defineTask({
  name: "migrate",
  run(isLocked: boolean) {
    if (isLocked) throw new Error("The table is locked.");
  },
});

test.each(["wait", "log --follow", "stream"])(
  "tasks %s: the exit code says whether the task has succeeded",
  async (command) => {
    await using sandbox = await makeSandbox();
    await using app = await createApp({ store: sandbox.store, tasks: [migrate], logger: false });
    const etask = (id: string) => sandbox.etask("tasks", ...command.split(" "), id);
    await migrate.delay(false, { id: "done" });
    await migrate.delay(true, { id: "failed" });
    await (await migrate.delay(false, { id: "cancelled" })).cancel();
    const ends = Promise.all([etask("done"), etask("failed"), etask("cancelled"), etask("none")]);
    await app.createWorker().start();
    expect(await ends).toMatchObject([
      { code: 0 },
      { code: 1, stderr: expect.stringContaining("Task failed has ended: failed.") },
      { code: 1, stderr: expect.stringContaining("Task cancelled has ended: cancelled.") },
      { code: 1, stderr: expect.stringContaining("TASK_NOT_FOUND") },
    ]);
  },
);

test("tasks wait: after the timeout it shows the task, and exits with 1", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) => app.tasks.enqueue("migrate", false, { id: "late", in: "1h" }));
  const { code, stdout, stderr } = await sandbox.etask(
    ..."tasks wait late --timeout 10ms --json".split(" "),
  );
  expect(code).toBe(1);
  expect(jsonLines(stdout)).toMatchObject([{ id: "late", state: "scheduled" }]);
  expect(jsonLines(stderr)).toMatchObject([{ code: "WAIT_TIMEOUT" }]);
});

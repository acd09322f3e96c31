import { expect, test } from "vitest";
import { APP, makeSandbox } from "./command.ts";

test("tasks tree and signal: show a workflow, what it waits for, and let it go on", async () => {
  await using sandbox = await makeSandbox();
  const worker = sandbox.start("worker", "--app", APP);
  await sandbox.within(async (app) => {
    await app.tasks.enqueue("test.flow", [1, 2], { id: "f" });
    for await (const { task } of app.tasks.watch({ prefix: "f" })) {
      if (task?.id === "f" && task.state === "scheduled" && task.waitsFor?.includes("go")) break;
    }
  });
  const waits = await sandbox.etask("tasks", "tree", "f");
  expect(waits).toMatchObject({ code: 0, stderr: "" });
  expect(waits.stdout).toMatch(
    /^f {2}scheduled waits for .*go\n├─ math\.sum {2}succeeded after .*\n└─ go {2}waiting$/,
  );
  expect((await sandbox.etask("tasks", "get", "f")).stdout).toMatch(/^progress +50%$/m);
  const listed = await sandbox.etask("tasks", "list", "--state", "scheduled");
  expect(listed.stdout).toMatch(/^f .* 50%: go$/m);
  const why = await sandbox.etask("tasks", "why", "f");
  expect(why.stdout).toMatch(/go/);
  const none = await sandbox.etask("tasks", "signal", "x", "go");
  expect(none.code).toBe(1);
  expect(none.stderr).toMatch(/Task x was not found/);
  const wrong = await sandbox.etask("tasks", "signal", "f", "go", "--value", "{");
  expect(wrong.code).toBe(2);
  const sent = await sandbox.etask("tasks", "signal", "f", "go", "--value", '"anna"');
  expect(sent).toMatchObject({ code: 0, stdout: "Sent signal go to f", stderr: "" });
  await sandbox.within(async (app) => {
    expect(await app.tasks.handle("f").result()).toEqual({ who: "anna", all: [3, 4] });
  });
  const { stdout } = await sandbox.etask("tasks", "tree", "f");
  expect(stdout).toMatch(
    /^f {2}succeeded after .*\n├─ math\.sum .*\n├─ go {2}done.*\n└─ more {2}done/,
  );
  const json = JSON.parse((await sandbox.etask("tasks", "tree", "f", "--json")).stdout);
  expect(json).toMatchObject({ task: { id: "f" }, steps: [{}, {}, { counts: { succeeded: 2 } }] });
  worker.signal("SIGTERM");
  await worker.ended;
});

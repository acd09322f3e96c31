import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { makeSandbox } from "../cli/command.ts";

const INDEX = pathToFileURL(join(import.meta.dirname, "../../../dist/index.js")).href;

test("a command with the declaration enqueues for a worker that isolates its handler", async () => {
  await using sandbox = await makeSandbox();
  const [shared, app] = [join(sandbox.directory, "shared.mjs"), join(sandbox.directory, "app.mjs")];
  await writeFile(
    shared,
    `import { declareTask } from "${INDEX}";
    export const declared = declareTask({ name: "where", queue: "far", isolate: "thread" });`,
  );
  await writeFile(
    app,
    `import { isMainThread } from "node:worker_threads";
    import { createApp } from "${INDEX}";
    import { declared } from "./shared.mjs";
    export { declared };
    export const app = createApp({ tasks: [declared.implement({ run: () => isMainThread })] });`,
  );
  const worker = sandbox.start("worker", "--app", app, "--queues", "far");
  await worker.line("stdout", (line) => line.includes("worker started"));
  const { code, stdout, stderr } = await sandbox.etask(
    "enqueue",
    "where",
    "--app",
    shared,
    "--wait",
  );
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  expect(stdout).toMatch(/\nfalse$/);
  const refused = await sandbox.start("worker", "--app", shared).ended;
  expect(refused.stderr).toContain("implement({ run })");
});

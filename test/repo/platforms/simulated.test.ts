/** What differs on Windows and Deno, as far as it can be imitated here. */
import { execFile } from "node:child_process";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { openEmbeddedStore } from "../../../src/store/embedded/index.ts";
import { startProcessRunner } from "../../../src/worker/isolation/process-runner.ts";
import type { RunnerEnd } from "../../../src/worker/isolation/runner-body.ts";
import { failureOf, run } from "../../support/attempt.ts";
import { openFolder } from "../../support/program.ts";

const BUILD = new URL("../../../scripts/build.mjs", import.meta.url).href;

/** Replaces a member of `process` until the test ends. */
function pretend(name: "platform" | "versions", value: unknown): void {
  const real = process[name];
  Object.defineProperty(process, name, { value });
  onTestFinished(() => void Object.defineProperty(process, name, { value: real }));
}

test("Windows: the build links the declarations of a task kind", async () => {
  const program = `import { syncBuiltinESMExports } from "node:module";
    import path from "node:path";
    import { linksOf } from "${BUILD}";
    const { relative, dirname, join, sep } = path.win32;
    Object.assign(path, { posix: { ...path }, relative, dirname, join, sep });
    syncBuiltinESMExports();
    process.stdout.write(linksOf("./dist/tasks/http/index.d.ts"));`;
  const args = ["--input-type=module", "-e", program];
  expect((await promisify(execFile)(process.execPath, args)).stdout).toBe(
    'export * from "../../kinds/http/index.js";\nexport type {} from "../../index.js";\n',
  );
});

test("Windows: a runner is killed although there are no process groups", async () => {
  const kill = vi.spyOn(process, "kill").mockImplementation(() => {
    throw new Error("kill ESRCH");
  });
  onTestFinished(() => kill.mockRestore());
  const end = await new Promise<RunnerEnd>((ended) => {
    startProcessRunner(2 ** 28, { message: () => {}, ended }).kill();
  });
  expect(end.how).toBe("was killed by SIGKILL");
});

test("Windows: a command task can be defined, and its run says why it fails", async () => {
  pretend("platform", "win32");
  const task = commandTask({ name: "version", command: [process.execPath, "--version"] });
  expect(await failureOf(run(task))).toMatchObject({
    code: "COMMAND_NOT_EXECUTABLE",
    message: expect.stringMatching(/on Windows.*WSL 2/),
  });
});

test("Deno: an embedded store refuses it before it touches the folder", async () => {
  await using folder = await openFolder();
  pretend("versions", { ...process.versions, deno: "2.5.0" });
  await expect(openEmbeddedStore({ directory: join(folder.path, "store") })).rejects.toMatchObject({
    code: "STORE_REFUSED",
    message: expect.stringMatching(/^Deno cannot.*with Node/),
  });
  expect(await readdir(folder.path)).toEqual([]);
});

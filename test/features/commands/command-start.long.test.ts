/** The errors of a method say whether its program has started. */
import { chmod, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { commandMethod } from "../../../src/kinds/command/command-method.ts";
import { errorOf, failureMessage } from "../../../src/kinds/rpc/failure-message.ts";
import type { AgentCall } from "../../../src/kinds/rpc/index.ts";
import { isNotStarted } from "../../../src/kinds/rpc/start-failures.ts";

type Damage = (path: (name: string) => string) => Promise<unknown>;

/** The error that a worker gets if the node is damaged after its agent has started. */
async function errorAfter(damage: Damage): Promise<Error> {
  const folder = await mkdtemp(join(tmpdir(), "etask-start-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const path = (name: string) => join(folder, name);
  await mkdir(path("cwd"));
  await symlink("/bin/sh", path("sh"));
  await writeFile(path("script"), `#!${path("sh")}\nexit 127\n`, { mode: 0o755 });
  const options = { command: "./script", cwd: "cwd" };
  const method = await commandMethod(options, { agent: "a", folder, clock: systemClock });
  await damage(path);
  const call: AgentCall = {
    task: "t",
    idempotencyKey: "k",
    method: "m",
    attempt: 1,
    begun: 1,
    fence: 1,
    headers: {},
    signal: new AbortController().signal,
    progress: () => {},
    log: () => {},
    endsAgent: async () => {},
  };
  const thrown = await Promise.resolve(method(undefined, call)).catch((error: unknown) => error);
  return errorOf(failureMessage(thrown));
}

test.each<[string, Damage]>([
  ["is missing", (path) => rm(path("script"))],
  ["is not executable", (path) => chmod(path("script"), 0o644)],
  ["lacks its interpreter", (path) => rm(path("sh"))],
  ["lacks its working directory", (path) => rm(path("cwd"), { recursive: true })],
  ["has Windows line endings", (path) => writeFile(path("script"), "#!/bin/sh\r\n")],
  ["has a byte-order mark", (path) => writeFile(path("script"), "\ufeff#!/bin/sh\n")],
])("command method: a program that %s has not started", async (_what, damage) => {
  expect(isNotStarted(await errorAfter(damage))).toBe(true);
});

test("command method: a program that exits with 127 has started", async () => {
  const error = await errorAfter(async () => {});
  expect([error.message, isNotStarted(error)]).toEqual(["script exited with code 127.", false]);
});

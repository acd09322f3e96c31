import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";
import { allCommands } from "./within.ts";

const NEEDS_NO_STORE = /^etask (init|completion|metrics|postgres)\b/;
const CREATES = /^etask (worker|beat|agent|dashboard|enqueue|\w+ create|queues (set|pause|drain))$/;
const HAS_OWN_TEST = / (watch|replay|copy)$/;
const MORE: Readonly<Record<string, readonly string[]>> = {
  "etask tasks cancel": ["x"],
  "etask tasks edit": ["x", "--priority", "1"],
  "etask tasks retry": ["x"],
  "etask tasks remove": ["x"],
  "etask limits set": ["--running", "1"],
  "etask queues purge": ["--confirm", "x"],
};

const commands = [...allCommands()].filter(
  ([name, { commands }]) =>
    commands.length === 0 && ![NEEDS_NO_STORE, CREATES, HAS_OWN_TEST].some((it) => it.test(name)),
);

test.each(commands)("no store: %s says so, and creates none", async (name, command) => {
  await using sandbox = await makeSandbox();
  const required = command.registeredArguments.filter((each) => each.required).map(() => "x");
  const args = [...name.split(" ").slice(1), ...required, ...(MORE[name] ?? [])];
  const { stdout, stderr } = await sandbox.etask(...args);
  expect(stdout + stderr).toContain("does not exist yet");
  expect(existsSync(join(sandbox.directory, "store"))).toBe(false);
});

test("no store: the process of why lives until it has answered", async () => {
  await using sandbox = await makeSandbox();
  const stderr = expect.stringContaining("TASK_NOT_FOUND");
  expect(await sandbox.etaskWith({}, "tasks", "why", "x")).toMatchObject({ code: 1, stderr });
});

import { exec } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { openFolder, Program } from "../../support/program.ts";
import { expectDemo } from "./stories.ts";

failOnMistakes();

const run = promisify(exec);
const DEMO = ["examples/demo/demo.ts"];

test.concurrent("demo: the tasks of a killed worker run again, and what it says to do next works as typed", async () => {
  await using demo = new Program(["scripts/demo.mjs"]);
  await expectDemo(demo);
  await using folder = await openFolder();
  const env = { ...process.env, ETASK_STORE: `embedded:${folder.path}` };
  const [first = "", second = ""] = demo.lines.filter((line) => /^ {2}(node|npx) /.test(line));
  expect((await run(first, { env })).stdout).toContain("Hello, world!");
  expect((await run(second, { env })).stdout).toMatch(/greet .*succeeded/);
});

test.concurrent.each([
  [
    "a store that does not answer",
    3,
    ["--store", "etcd://127.0.0.1:1"],
    "The store cannot be used",
  ],
  ["a store URL of no known kind", 2, ["--store", "redis://127.0.0.1"], "Store URLs are memory:"],
  ["a store within one process", 2, ["--store", "memory:"], "the demo has three"],
  ["an unknown option", 2, ["--stor", "x"], "Usage: npm run demo"],
  ["--help", 0, ["--help"], "Usage: npm run demo"],
])("demo: %s ends it with exit code %i and a clear message", async (_what, code, args, message) => {
  await using demo = new Program([...DEMO, ...args]);
  expect(await demo.ended, demo.text).toBe(code);
  expect(demo.text).toContain(message);
  expect(demo.text).not.toMatch(/^\s+at /m);
});

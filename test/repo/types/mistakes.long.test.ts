import { spawnSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { writeProject } from "../docs/project.ts";
import { ROOT } from "../tidy/files.ts";

const MISTAKES = [
  ["input: z.number(), handler: (n: number) => n", "'handler' does not exist"],
  [
    'retry: { backoff: { type: "exponential", delay: 1000 } }, run: () => 1',
    "write retry: { backoff: 'exponential'",
  ],
  [
    "limit: { key: ({ id }) => id, running: 1 }, run: (input: { id: string }, _ctx) => input",
    "write run before this option",
  ],
] as const;

test("types: the compiler's message names a common mistake in a definition", async () => {
  await using project = await writeProject([]);
  await writeFile(join(project.folder, "package.json"), '{ "type": "module" }');
  const imports = 'import { defineTask } from "etask"; import { z } from "zod";';
  const lines = MISTAKES.map(([members]) => `defineTask({ name: "a", ${members} });`);
  await writeFile(join(project.folder, "tasks.ts"), [imports, ...lines].join("\n"));
  const tsc = [join(ROOT, "node_modules/typescript/bin/tsc"), "-p", project.folder];
  const errors = spawnSync(process.execPath, tsc)
    .stdout.toString()
    .split(/\n(?=\S)/);
  for (const [index, [, message]] of MISTAKES.entries()) {
    expect(errors.find((each) => each.includes(`tasks.ts(${index + 2},`))).toContain(message);
  }
});

test("types: a library can export the cause of a failed step without an annotation", async () => {
  await using project = await writeProject([]);
  const library = `import type { StepFailedError } from "etask";
    export const causeOf = ({ cause }: StepFailedError) => cause;
    export const errorOf = ({ cause }: StepFailedError) => (typeof cause === "string" ? 0 : cause);`;
  await writeFile(join(project.folder, "package.json"), '{ "type": "module" }');
  await writeFile(join(project.folder, "library.ts"), library);
  const tsc = [join(ROOT, "node_modules/typescript/bin/tsc"), "-p", project.folder];
  const { status, stdout } = spawnSync(process.execPath, tsc, { encoding: "utf8" });
  expect({ status, stdout }).toEqual({ status: 0, stdout: "" });
});

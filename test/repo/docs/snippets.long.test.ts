import { spawnSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { ROOT } from "../tidy/files.ts";
import { readPages } from "./pages.ts";
import { writeProject } from "./project.ts";
import { programOf, snippetsOf } from "./snippets.ts";
import { SESSION_MS_MAX } from "./terminal.ts";

/** A snippet may use variables that it does not declare, and parameters without a type. */
const UNDECLARED = /error TS(2304|2552|18004|7006|7031):/;
/** `delay()` names a method, and leaves out its arguments. */
const NO_ARGUMENTS = /error TS255[45]: .* but got 0\./;

const MISTAKES = [
  "ctx.idempotencykey",
  "app.tasks.retry(id, { dryrun: true })",
  "handle.revoke()",
  "error.holders",
  "error.stack.length",
  "retry({ form })",
  "createApp({ task })",
  "ctx.step(name, fn, { retries?, timeout? })",
  "limit: { runing: 1 }",
];

const snippets = readPages().flatMap(snippetsOf);
let failures: { page?: string; text?: string; error: string }[];

beforeAll(async () => {
  const prose = MISTAKES.map((text) => `\`${text}\``).join(" and ");
  const program = programOf([...snippets, ...snippetsOf({ path: "mistakes", prose })]);
  await using project = await writeProject([]);
  await writeFile(join(project.folder, "snippets.mts"), program.text);
  const config = { extends: "./tsconfig.json", include: ["snippets.mts"] };
  await writeFile(join(project.folder, "snippets.json"), JSON.stringify(config));
  const tsc = [join(ROOT, "node_modules/typescript/bin/tsc"), "-p", "snippets.json"];
  const { stdout } = spawnSync(process.execPath, tsc, { cwd: project.folder, encoding: "utf8" });
  failures = stdout
    .split(/\n(?=\S)/)
    .filter((error) => error !== "" && !UNDECLARED.test(error) && !NO_ARGUMENTS.test(error))
    .map((error) => ({ ...program.snippetAt(Number(/\((\d+),/.exec(error)?.[1])), error }));
}, SESSION_MS_MAX);

test("docs: inline code that uses etask's objects compiles", () => {
  expect(snippets.length).toBeGreaterThan(400);
  expect(snippets.map(({ text }) => text)).toContain("error.cause.status === 402");
  expect(failures.filter(({ page }) => page !== "mistakes")).toEqual([]);
});

test("docs: a misspelt or missing member or option in inline code is found", () => {
  const found = failures.filter(({ page }) => page === "mistakes").map(({ text }) => text);
  expect([...new Set(found)]).toEqual(MISTAKES);
});

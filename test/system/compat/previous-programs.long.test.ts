/** The examples and the manual's programs of the previous release work with this one. */
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { nodeOptionsOf, SAYS } from "../../repo/demo/example-ends.ts";
import {
  complaintsAboutCommands,
  expectProgramsToEnd,
  expectTestsToPass,
  run,
  writeManual,
} from "../../repo/docs/manual-project.ts";
import { type Page, pageOf } from "../../repo/docs/pages.ts";
import type { Project } from "../../repo/docs/project.ts";
import { compileSnippets, snippetsOf } from "../../repo/docs/snippets.ts";
import { SESSION_MS_MAX } from "../../repo/docs/terminal.ts";
import { textOf } from "../../repo/tidy/files.ts";
import { openFolder } from "../../support/program.ts";
import { copyFromRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";

/** What that manual shows and no longer works, each with its upgrade step in the changelog. */
const BREAKS: Readonly<Record<string, string>> = {};

/** The examples that now stop with an error code, each with its upgrade step. */
const BROKEN_EXAMPLES: Readonly<Record<string, { code: string; step: string }>> = {};

/** That release's small examples, which are ours without the new ones. */
const EXAMPLES = Object.entries(SAYS).filter(([name]) => name !== "saas.ts");

let pages: Page[];
let project: Project;

async function readManual(): Promise<Page[]> {
  await using folder = await openFolder();
  await copyFromRelease(PREVIOUS_RELEASE, ["README.md", "docs", "skills"], folder.path);
  const paths = await readdir(folder.path, { recursive: true });
  const read = async (path: string) =>
    pageOf(path, await readFile(join(folder.path, path), "utf8"));
  return await Promise.all(
    paths
      .filter((path) => path.endsWith(".md"))
      .sort()
      .map(read),
  );
}

beforeAll(async () => {
  pages = await readManual();
  project = await writeManual(pages);
  await copyFromRelease(PREVIOUS_RELEASE, ["examples"], project.folder);
  const examples = join(project.folder, "examples");
  await writeFile(join(examples, "package.json"), '{ "type": "module" }');
  // One needs its own packages, and the other a script of the repository.
  for (const path of ["assistant", "observability"]) {
    await rm(join(examples, path), { recursive: true });
  }
}, SESSION_MS_MAX);

afterAll(() => project?.[Symbol.asyncDispose]());

const SESSION = { timeout: SESSION_MS_MAX };

test("previous release: its programs and examples compile", SESSION, async () => {
  expect(project.programs.length).toBeGreaterThan(50);
  expect(await run(["tsc", "-p", "."], project.folder)).toEqual({ code: 0, said: "" });
});

test("previous release: its programs run", SESSION, () => expectProgramsToEnd(project, "tsx"));

test("previous release: its tests pass", SESSION, () => expectTestsToPass(project));

test.each(EXAMPLES)("previous release: its example %s runs", async (name, says) => {
  await using folder = await openFolder();
  const env = { ETASK_STORE: `embedded:${folder.path}` };
  const command = ["tsx", ...nodeOptionsOf(name), `examples/${name}`];
  const { code, said } = await run(command, project.folder, env);
  const broken = BROKEN_EXAMPLES[name];
  expect(code, said).toBe(broken ? 1 : 0);
  expect(said).toMatch(broken?.code ?? new RegExp(says, "m"));
});

test("previous release: its commands and inline code break only as listed", SESSION, async () => {
  const failures = await compileSnippets(pages.flatMap(snippetsOf));
  const broken = [...failures.map(({ text }) => text), ...complaintsAboutCommands(pages)];
  expect(broken.sort()).toEqual(Object.keys(BREAKS).sort());
});

test("previous release: each break has its upgrade step", () => {
  const [, section = ""] = textOf("CHANGELOG.md").split(`### Upgrading from ${PREVIOUS_RELEASE}`);
  // The steps have headings of their own, one level deeper.
  const [steps = ""] = section.split(/^#{2,3} /m);
  const ofExamples = Object.values(BROKEN_EXAMPLES).map(({ step }) => step);
  expect([...Object.values(BREAKS), ...ofExamples].filter((step) => !steps.includes(step))).toEqual(
    [],
  );
});

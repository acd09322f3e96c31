/** Compiles and runs the programs of a manual, this release's or another's, with this release. */
import { copyFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { CommanderError } from "commander";
import { expect } from "vitest";
import { allCommands } from "../../features/cli/within.ts";
import { HANG_MS } from "../../support/hang.ts";
import { FRAMEWORKS, WEB_APP } from "../frameworks/sections.ts";
import { textOf } from "../tidy/files.ts";
import { commandsOf, type Told } from "./commands.ts";
import { ASSISTANT_GUIDE, ORM_GUIDES, type Page } from "./pages.ts";
import { type Project, writeProject } from "./project.ts";
import { start } from "./terminal.ts";

export const GETTING_STARTED = "docs/guides/getting-started.md";
export const WATCHING = "docs/guides/managing-tasks.md";

/** What programs have in them that do not run by themselves. */
const NOT_ALONE = [
  / from "(vitest|node:test)";/, // A test runner runs them,
  /(?<!ctx)\.(run|listen)\(/, // They serve until they are stopped,
  /"(https?|etcds?|postgres):|\.(pem|proto)"/, // or need hosts or files of their reader.
];

/** Writes the programs of all pages that need no further libraries. */
export async function writeManual(pages: readonly Page[]): Promise<Project> {
  // Other tests install the libraries that these pages need, and run them.
  const elsewhere = [FRAMEWORKS, WEB_APP, ASSISTANT_GUIDE, ...ORM_GUIDES];
  const project = await writeProject(pages.filter(({ path }) => !elsewhere.includes(path)));
  const tasksOf = (page: string) => join(project.folder, page, "tasks.ts");
  await copyFile(tasksOf(GETTING_STARTED), tasksOf(WATCHING));
  return project;
}

/** Runs a program in a folder to its end. */
export async function run(words: readonly string[], folder: string, env = {}) {
  const { lines, ended } = start(words, folder, env);
  let said = "";
  for await (const line of lines) said += `${line}\n`;
  return { code: await ended, said };
}

/** Runs the programs that need nothing else, with the command that their manual names. */
export async function expectProgramsToEnd(project: Project, runner = "node"): Promise<void> {
  const alone = project.programs.filter(
    ({ page, text }) =>
      page !== GETTING_STARTED &&
      !text.includes("// follow.ts") &&
      !NOT_ALONE.some((pattern) => pattern.test(text)),
  );
  const paths = alone.map(({ path }) => `./${path}`);
  const all = `for (const path of ${JSON.stringify(paths)}) {
      console.log(path);
      await import(path);
    }`;
  await writeFile(join(project.folder, "all.mjs"), all);
  const env = { ETASK_STORE: "memory:", ETASK_KEY: Buffer.alloc(32, 1).toString("base64") };
  const { code, said } = await run([runner, "all.mjs"], project.folder, env);
  expect(code, said).toBe(0);
}

/** Runs the programs that are tests for Vitest. */
export async function expectTestsToPass(project: Project): Promise<void> {
  // What a project has installed is not compiled once more for its tests.
  const config = `export default { test: { server: { deps: { external: [/\\/dist\\//] } } } }`;
  await writeFile(join(project.folder, "vitest.config.mjs"), config);
  // On a busy machine, the default of 5 s is too short.
  const { code, said } = await run(
    ["vitest", "run", "--no-color", `--testTimeout=${HANG_MS}`],
    project.folder,
  );
  expect(code, said).toBe(0);
  const tests = project.programs.filter(({ text }) => / from "vitest";/.test(text));
  expect(said).toMatch(new RegExp(`Test Files +${tests.length} passed`));
}

/** What is wrong with the commands that the pages show. */
export function complaintsAboutCommands(pages: readonly Page[]): string[] {
  const commands = allCommands();
  for (const command of commands.values()) {
    if (command.commands.length === 0) command.action(() => {});
  }
  // The last two are scripts of the reader's web app, which test/repo/frameworks runs.
  const scripts = [...Object.keys(JSON.parse(textOf("package.json")).scripts), "dev", "worker"];

  /** What is wrong with a command, by the program itself. Those of others are not looked at. */
  const complaintAbout = ({ words: [program, ...args], whole }: Told): string | undefined => {
    const [first = ""] = args;
    if (program === "npm" && first === "run") {
      return scripts.includes(args[1] ?? "") ? undefined : "package.json has no such script";
    }
    // The one thing that is understood before the program is asked.
    if (program !== "etask" || first === "-v") return undefined;
    try {
      commands.get("etask")?.parse(args, { from: "user" });
      return undefined;
    } catch (error) {
      if (!(error instanceof CommanderError)) throw error;
      const lacking = /missing|help$/i.test(error.code);
      return error.exitCode === 0 || (lacking && !whole) ? undefined : error.message;
    }
  };
  return pages.flatMap((page) =>
    commandsOf(page).flatMap((told) => {
      const complaint = complaintAbout(told);
      return complaint ? [`${page.path}: ${told.words.join(" ")}: ${complaint}`] : [];
    }),
  );
}

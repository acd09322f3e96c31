import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { within } from "../../features/cli/within.ts";
import { wordsOf } from "./commands.ts";
import {
  complaintsAboutCommands,
  expectProgramsToEnd,
  expectTestsToPass,
  GETTING_STARTED,
  run,
  WATCHING,
  writeManual,
} from "./manual-project.ts";
import { type Block, readPages } from "./pages.ts";
import { type Project, writeProject } from "./project.ts";
import { SESSION_MS_MAX, typeAll } from "./terminal.ts";

// What the documentation shows is true: its programs compile and run, its commands exist, and they
// say what it says. test/features/cli/first-hour.long.test.ts follows the first pages.

const FLEET = "docs/guides/fleet.md";

const ENQUEUE = `npx etask enqueue file.copy --input '{"parts":2}' --id-prefix copy/`;

/** What another terminal does while a command of {@link WATCHING} waits for something. */
const BESIDE = { "node follow.ts": ENQUEUE };

/** The blocks of other pages that are a session by themselves, by how they begin. */
const SESSIONS = {
  "docs/cli.md": ["$ etask enqueue disk.format --input '{"],
  "docs/guides/scheduling.md": ["$ etask schedules create bad", "$ etask schedules create nightly"],
};

const pages = readPages();
let project: Project;

beforeAll(async () => {
  project = await writeManual(pages);
});

afterAll(() => project?.[Symbol.asyncDispose]());

function blocksOf(path: string): readonly Block[] {
  return pages.find((page) => page.path === path)?.blocks ?? [];
}

test(
  "docs: all TypeScript compiles",
  async () => {
    // An error names the page, the block, and the line of the page.
    expect(await run(["tsc", "-p", "."], project.folder)).toEqual({ code: 0, said: "" });
  },
  SESSION_MS_MAX,
);

test(
  "docs: programs that need nothing else run to their end",
  async () => {
    await expectProgramsToEnd(project);
  },
  SESSION_MS_MAX,
);

test("docs: node --test passes in the project of the first page", async () => {
  const path = "docs/guides/testing.md";
  await using own = await writeProject([]);
  const folder = join(own.folder, "shop");
  expect(await within("init", folder)).toMatchObject({ code: 0 });
  for (const { text } of [...blocksOf(GETTING_STARTED), ...blocksOf(path)]) {
    const [, name] = /^\/\/ (\S+)\n/.exec(text) ?? [];
    if (name) await writeFile(join(folder, name), text);
  }
  const command = blocksOf(path).find(({ text }) => /^node .*--test /.test(text));
  const [words = []] = wordsOf(command?.text ?? "");
  const { code, said } = await run(words, folder);
  expect(code, said).toBe(0);
  expect(said).toMatch(/ pass 1$/m);
});

test(
  "docs: tests pass",
  async () => {
    await expectTestsToPass(project);
  },
  SESSION_MS_MAX,
);

test("docs: programs that serve keep their app open", () => {
  const servers = project.programs.filter(({ text }) => /\.listen\(/.test(text));
  expect(servers.length).toBeGreaterThan(2);
  // What a module opens by `using` is closed when its last line has run.
  expect(servers.filter(({ text }) => /^(await )?using /m.test(text))).toEqual([]);
});

test.concurrent.each([WATCHING, FLEET])(
  "docs: %s goes as it says",
  async (path) => {
    const folder = join(project.folder, path);
    const { shown, said } = await typeAll(blocksOf(path), folder, BESIDE);
    expect(said).toEqual(shown);
  },
  SESSION_MS_MAX,
);

test.concurrent.each(Object.entries(SESSIONS))(
  "docs: commands answer as %s says",
  async (path, begins) => {
    const worker = { language: "sh", text: "etask worker --app tasks.ts", line: 0 };
    const blocks = begins.map((begin) => {
      const block = blocksOf(path).find(({ text }) => text.startsWith(begin));
      if (block === undefined) throw new Error(`No block of ${path} begins with ${begin}`);
      return block;
    });
    const { shown, said } = await typeAll([worker, ...blocks], join(project.folder, path));
    expect(said).toEqual(shown);
  },
  SESSION_MS_MAX,
);

test("docs: every command is one that there is", () => {
  expect(complaintsAboutCommands(pages)).toEqual([]);
});

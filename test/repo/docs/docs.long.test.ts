import { copyFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { CommanderError } from "commander";
import { afterAll, beforeAll, expect, test } from "vitest";
import { allCommands, within } from "../../features/cli/within.ts";
import { HANG_MS } from "../../support/hang.ts";
import { FRAMEWORKS, WEB_APP } from "../frameworks/sections.ts";
import { textOf } from "../tidy/files.ts";
import { commandsOf, type Told, wordsOf } from "./commands.ts";
import { ASSISTANT_GUIDE, type Block, ORM_GUIDES, readPages } from "./pages.ts";
import { type Project, writeProject } from "./project.ts";
import { SESSION_MS_MAX, start, typeAll } from "./terminal.ts";

// What the documentation shows is true: its programs compile and run, its commands exist, and they
// say what it says. test/features/cli/first-hour.long.test.ts follows the first pages.

const GETTING_STARTED = "docs/guides/getting-started.md";
const WATCHING = "docs/guides/managing-tasks.md";
const FLEET = "docs/guides/fleet.md";

const ENQUEUE = `npx etask enqueue file.copy --input '{"parts":2}' --id-prefix copy/`;

/** What another terminal does while a command of {@link WATCHING} waits for something. */
const BESIDE = { "npx tsx follow.ts": ENQUEUE };

/** The blocks of other pages that are a session by themselves, by how they begin. */
const SESSIONS = {
  "docs/cli.md": ["$ etask enqueue disk.format --input '{"],
  "docs/guides/scheduling.md": ["$ etask schedules create bad", "$ etask schedules create nightly"],
};

/** What programs have in them that do not run by themselves. */
const NOT_ALONE = [
  / from "(vitest|node:test)";/, // A test runner runs them,
  /(?<!ctx)\.(run|listen)\(/, // They serve until they are stopped,
  /"(https?|etcds?|postgres):|\.(pem|proto)"/, // or need hosts or files of their reader.
];

const pages = readPages();
let project: Project;

beforeAll(async () => {
  // Other tests install the libraries that these pages need, and run them.
  const elsewhere = [FRAMEWORKS, WEB_APP, ASSISTANT_GUIDE, ...ORM_GUIDES];
  project = await writeProject(pages.filter(({ path }) => !elsewhere.includes(path)));
  const tasksOf = (page: string) => join(project.folder, page, "tasks.ts");
  await copyFile(tasksOf(GETTING_STARTED), tasksOf(WATCHING));
});

afterAll(() => project?.[Symbol.asyncDispose]());

function blocksOf(path: string): readonly Block[] {
  return pages.find((page) => page.path === path)?.blocks ?? [];
}

/** Runs a program in the project to its end. */
async function run(
  words: readonly string[],
  env = {},
  folder = project.folder,
): Promise<{ code: unknown; said: string }> {
  const { lines, ended } = start(words, folder, env);
  let said = "";
  for await (const line of lines) said += `${line}\n`;
  return { code: await ended, said };
}

test(
  "docs: all TypeScript compiles",
  async () => {
    // An error names the page, the block, and the line of the page.
    expect(await run(["tsc", "-p", "."])).toEqual({ code: 0, said: "" });
  },
  SESSION_MS_MAX,
);

test(
  "docs: programs that need nothing else run to their end",
  async () => {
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
    const { code, said } = await run(["tsx", "all.mjs"], env);
    expect(code, said).toBe(0);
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
  const { code, said } = await run(words, {}, folder);
  expect(code, said).toBe(0);
  expect(said).toMatch(/ pass 1$/m);
});

test(
  "docs: tests pass",
  async () => {
    // What a project has installed is not compiled once more for its tests.
    const config = `export default { test: { server: { deps: { external: [/\\/dist\\//] } } } }`;
    await writeFile(join(project.folder, "vitest.config.mjs"), config);
    // On a busy machine, the default of 5 s is too short.
    const { code, said } = await run(["vitest", "run", "--no-color", `--testTimeout=${HANG_MS}`]);
    expect(code, said).toBe(0);
    const tests = project.programs.filter(({ text }) => / from "vitest";/.test(text));
    expect(said).toMatch(new RegExp(`Test Files +${tests.length} passed`));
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
  const complaints = pages.flatMap((page) =>
    commandsOf(page).flatMap((told) => {
      const complaint = complaintAbout(told);
      return complaint ? [`${page.path}: ${told.words.join(" ")}: ${complaint}`] : [];
    }),
  );
  expect(complaints).toEqual([]);
});

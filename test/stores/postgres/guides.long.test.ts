/** The guides that use Drizzle and Prisma, compiled and run as their pages print them. */
import { symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { commandsOf, shownIn, wordsOf } from "../../repo/docs/commands.ts";
import { ORM_GUIDES, readPages } from "../../repo/docs/pages.ts";
import { writeProject } from "../../repo/docs/project.ts";
import { start } from "../../repo/docs/terminal.ts";
import { ROOT } from "../../repo/tidy/files.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { ensureLibraries } from "./packages/import-library.ts";
import { SETUPS } from "./setups.ts";
import { connect } from "./support.ts";

failOnMistakes();

const LIBRARIES = join(ROOT, "test/stores/postgres/packages/node_modules");
const PRISMA = join(LIBRARIES, "prisma/build/index.js");
const TEST_MS_MAX = 600_000;

/** The orders that the programs of each guide leave. */
const ORDERS: Readonly<Record<string, readonly object[]>> = {
  "docs/guides/transactions.md": [{ item: "book" }, { item: "pen" }],
  "docs/guides/transactional-steps.md": [{ item: "book", shipped: true }],
};

beforeAll(ensureLibraries, TEST_MS_MAX);

/** Runs a command that must succeed, and returns the lines that it printed. */
async function run(words: readonly string[], folder: string, env = {}): Promise<string[]> {
  const { lines, ended } = start(words, folder, env);
  const output: string[] = [];
  for await (const line of lines) output.push(line);
  expect(await ended, output.join("\n")).toBe(0);
  return output;
}

// libraries.long.test.ts covers the other servers and the pooler.
describe.each(SETUPS.slice(0, 1))("$name", { timeout: TEST_MS_MAX }, (setup) => {
  test.each(ORM_GUIDES)("%s compiles, and prints what it shows", async (path) => {
    const pages = readPages().filter((page) => page.path === path);
    const blocksIn = (language: string) =>
      pages.flatMap(({ blocks }) => blocks).filter((block) => block.language === language);
    const commands = pages.flatMap(commandsOf).filter(({ whole }) => whole);
    const argumentsOf = (program: string) =>
      commands.find(({ words }) => words[0] === program)?.words.slice(1) ?? [];

    await using database = await setup.start();
    await using client = await connect(database.url);
    for (const { text } of blocksIn("sql")) await client.query(text);

    await using project = await writeProject(pages);
    const folder = join(project.folder, path);
    const env = { DATABASE_URL: database.url, CHECKPOINT_DISABLE: "1" };
    await symlink(LIBRARIES, join(folder, "node_modules"));
    for (const { text } of blocksIn("prisma")) {
      await writeFile(join(folder, "schema.prisma"), text);
      await run(["node", PRISMA, ...argumentsOf("prisma")], folder, env);
    }
    // Declarations could not name the types of the libraries, which are only linked here.
    await run(["tsc", "-p", ".", "--declaration", "false"], project.folder);

    const worker = start(["etask", ...argumentsOf("etask")], folder, env);
    try {
      for (const { command, output } of blocksIn("console").flatMap(shownIn)) {
        const printed = await run(wordsOf(command).flat(), folder, env);
        // If the worker starts slowly, etask first logs that the task is waiting for one.
        expect(printed.slice(-output.length)).toEqual(output);
      }
    } finally {
      worker.child.kill();
      await worker.ended;
    }
    const { rows } = await client.query("select * from orders order by id");
    expect(rows).toMatchObject(ORDERS[path] ?? []);
  });
});

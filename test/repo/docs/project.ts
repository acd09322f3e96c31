import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { ROOT } from "../tidy/files.ts";
import type { Page } from "./pages.ts";

/** A project outside of the repository that has etask, and a folder for each page. */
export interface Project extends AsyncDisposable {
  readonly folder: string;
  /** The programs of all pages. */
  readonly programs: readonly Program[];
}

/** A block that was written to a file. */
export interface Program {
  readonly page: string;
  /** In the project's folder. */
  readonly path: string;
  readonly text: string;
}

/**
 * Writes the programs of all pages: what is TypeScript. JavaScript is for tools that are not here,
 * such as Jest. A block that begins with
 * `// tasks.ts` is that file, so that others of its page can import it; the rest is numbered.
 */
export async function writeProject(pages: readonly Page[]): Promise<Project> {
  const directory = await mkdtemp(join(tmpdir(), "etask-docs-"));
  const folder = join(directory, "project");
  await mkdir(join(folder, "node_modules"), { recursive: true });
  await symlink(ROOT, join(folder, "node_modules", "etask"));
  // What else the programs import is found one folder higher.
  await symlink(join(ROOT, "node_modules"), join(directory, "node_modules"));
  const config = {
    extends: join(ROOT, "tsconfig.json"),
    // `await using app` may stand there for its end alone.
    compilerOptions: { noEmit: true, noUnusedLocals: false },
    include: ["**/*.ts"],
  };
  await writeFile(join(folder, "tsconfig.json"), JSON.stringify(config));
  const programs = pages.flatMap(programsOf);
  for (const { page, path, text } of programs) {
    await mkdir(dirname(join(folder, path)), { recursive: true });
    // Each page is a project, with a store of its own.
    await writeFile(join(folder, page, "package.json"), '{ "type": "module" }');
    await writeFile(join(folder, path), text, { flag: "wx" });
  }
  return {
    folder,
    programs,
    [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }),
  };
}

function programsOf({ path: page, blocks }: Page): readonly Program[] {
  const programs = blocks.filter(({ language }) => language === "ts");
  return programs.map(({ language, text, line }, index) => {
    const [, name = `${index + 1}.${language}`] = /^\/\/ ([\w./-]+\.m?[jt]s)\b/.exec(text) ?? [];
    // Below as many empty lines as the page has before it, so that errors name the page's line.
    return { page, path: join(page, name), text: "\n".repeat(line - 1) + text };
  });
}

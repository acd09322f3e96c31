import { mkdir, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { wordsOf } from "../docs/commands.ts";
import { type Block, readPages } from "../docs/pages.ts";
import { linesOf } from "../docs/shell.ts";
import { textOf } from "../tidy/files.ts";

/** The page whose programs need frameworks that etask itself does without. */
export const FRAMEWORKS = "docs/guides/frameworks.md";

/** The page that takes a generated project to production. */
export const WEB_APP = "docs/guides/web-app.md";

/** What a reader copies from the page for one framework. */
export interface Section {
  /** Texts by the paths of their files. */
  readonly files: Readonly<Record<string, string>>;
  /** What is typed in a terminal, one program after the other. */
  readonly commands: readonly (readonly string[])[];
  /** The same as it is printed, for a shell. */
  readonly lines: readonly string[];
}

/** The section below a heading; without one, what stands before the first. */
export function sectionOf(heading?: string, path = FRAMEWORKS): Section {
  const lines = textOf(path).split("\n");
  const titles = lines.map((line) => /^##+ (.*)/.exec(line)?.[1]);
  const begin = heading === undefined ? 0 : titles.indexOf(heading);
  if (begin === -1) throw new Error(`${path} has no heading "${heading}".`);
  const next = titles.findIndex((title, index) => index > begin && title !== undefined);
  const end = next === -1 ? lines.length : next;
  const page = readPages().find((each) => each.path === path);
  const blocks = page?.blocks.filter(({ line }) => line > begin && line <= end) ?? [];
  const programs = blocks.filter(({ language }) => language !== "sh" && language !== "console");
  const typed = blocks.filter(({ language }) => language === "sh");
  return {
    files: Object.fromEntries(programs.map((block) => [nameOf(block, lines), block.text])),
    commands: typed.flatMap(({ text }) => wordsOf(text)),
    lines: typed.flatMap(({ text }) => linesOf(text)),
  };
}

/** A block names its file in its first line, or, as JSON cannot, in the sentence before it. */
function nameOf({ text, line }: Block, lines: readonly string[]): string {
  const before = lines
    .slice(0, line - 1)
    .findLast((each) => each !== "" && !each.startsWith("```"));
  const name =
    /^(?:\/\/|#) ([\w./[\]+-]+\.\w+)\n/.exec(text) ?? /`([\w./-]+)`:$/.exec(before ?? "");
  if (name?.[1] === undefined) throw new Error(`The block in line ${line} names no file.`);
  return name[1];
}

/** Writes files into a folder that had others before. */
export async function writeFiles(folder: string, files: Section["files"]): Promise<void> {
  await rm(folder, { recursive: true, force: true });
  await addFiles(folder, files);
}

/** Writes files into a folder, beside those that it has. */
export async function addFiles(folder: string, files: Section["files"]): Promise<void> {
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, path)), { recursive: true });
    await writeFile(join(folder, path), text);
  }
}

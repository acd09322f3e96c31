import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { filesIn, ROOT, textOf } from "../tidy/files.ts";
import { SKILL } from "./pages.ts";

const PAGES = [
  "README.md",
  "CHANGELOG.md",
  "CONTRIBUTING.md",
  "SECURITY.md",
  "proto/README.md",
  SKILL,
  ...filesIn("docs", /\.md$/),
];

const FOR_CONTRIBUTORS = ["contributing", "src", "sim", "chaos"].flatMap((folder) =>
  filesIn(folder, /\.md$/),
);

function anchorsOf(path: string): string[] {
  const headings = [...textOf(path).matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) => heading);
  return headings.map((each) =>
    each
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

function leads(path: string, anchor: string | undefined): boolean {
  return existsSync(join(ROOT, path)) && (!anchor || anchorsOf(path).includes(anchor));
}

test("manual: every page that a message or a comment names exists, with its heading", () => {
  const folders = ["src", "web", "examples", "proto", "scripts", "sim", "chaos", "test"];
  const page = /\b((?:docs|contributing)\/[\w/-]+\.md)(?:#([\w-]+))?/g;
  const named = folders
    .flatMap((folder) => filesIn(folder, /\.(tsx?|mjs|py|proto|ya?ml|md)$|Dockerfile$/))
    .flatMap((file) =>
      Array.from(textOf(file).matchAll(page), ([, path = "", anchor]) => ({ file, path, anchor })),
    );
  expect(named.length).toBeGreaterThan(50);
  expect(named.filter(({ path, anchor }) => !leads(path, anchor))).toEqual([]);
});

test("manual: every link leads to a file, and to a heading in it", () => {
  const others = ["llms.txt", "examples/README.md", "bench/README.md", ...FOR_CONTRIBUTORS];
  const dead = [...PAGES, ...others].flatMap((page) =>
    [...textOf(page).matchAll(/\]\(([^):]*?)(?:#([^)]+))?\)/g)].flatMap(([link, file, anchor]) => {
      const path = file ? join(dirname(page), file) : page;
      return leads(path, anchor) ? [] : [`${page}: ${link}`];
    }),
  );
  expect(dead).toEqual([]);
});

/** The pages that users read, except the one about earlier releases. */
const MANUAL = filesIn("docs", /\.md$/);

function linesWith(pattern: RegExp, pages: readonly string[]): string[] {
  return pages.flatMap((page) =>
    textOf(page)
      .split("\n")
      .flatMap((line) => (pattern.test(line) ? [`${page}: ${line}`] : [])),
  );
}

test("manual: only the changelog names older releases", () => {
  const releases = textOf("CHANGELOG.md").matchAll(/^## (\d+\.\d+\.\d+)/gm);
  const [, ...older] = Array.from(releases, ([, release = ""]) => release.replaceAll(".", "\\."));
  // An IP address such as 10.0.1.0 is not a release.
  const named = new RegExp(`(?<![\\d.])(${older.join("|")})(?!\\.?\\d)`);
  expect(linesWith(named, ["CHANGELOG.md"])).not.toEqual([]);
  expect(linesWith(named, ["README.md", ...MANUAL])).toEqual([]);
});

test("manual: only the contents page links to the pages for contributors", () => {
  const pages = MANUAL.filter((path) => path !== "docs/README.md");
  expect(linesWith(/\]\([^)]*contributing\//, pages)).toEqual([]);
});

test("manual: programs run with node, and one sentence says when they need tsx", () => {
  const others = [
    "README.md",
    "llms.txt",
    "skills/etask/SKILL.md",
    ...filesIn("examples", /\.(ts|md)$/),
  ];
  // Not the extension, nor the language of a block.
  expect(linesWith(/(?<!\.|```)\btsx\b/, [...others, ...MANUAL])).toEqual([
    expect.stringContaining("enums, decorators or path aliases"),
  ]);
});

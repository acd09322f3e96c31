import { join } from "node:path";
import { expect, test } from "vitest";
import { CONTENTS, chaptersOf } from "../../../scripts/reference/contents.mjs";
import { filesIn, ROOT, textOf } from "../tidy/files.ts";
import { SKILL } from "./pages.ts";

const chapters = chaptersOf(textOf(CONTENTS));

test("contents: the README links the contents page, which lists every page once", () => {
  expect(textOf("README.md")).toContain(`](${CONTENTS})`);
  const manual = filesIn("docs", /\.md$/).filter((path) => path !== CONTENTS);
  const listed = chapters.flatMap(({ pages }) => pages.map(({ path }) => path));
  expect(listed.sort()).toEqual([...manual, SKILL]);
});

test("contents: CONTRIBUTING.md links the pages for contributors, and the manual does not", () => {
  const pages = filesIn("contributing", /\.md$/);
  expect(pages).not.toEqual([]);
  expect(pages.filter((path) => !textOf("CONTRIBUTING.md").includes(`](${path}`))).toEqual([]);
  expect(textOf(CONTENTS)).not.toContain("contributing/");
});

test("contents: llms.txt has the same list (regenerate it with -u)", async () => {
  const [introduction] = textOf("llms.txt").split(/^## /m);
  const lists = chapters.map(({ title, pages }) => {
    const entries = pages.map((page) => `- [${page.title}](${page.path}): ${page.topics}\n`);
    return `## ${title}\n\n${entries.join("")}`;
  });
  await expect(introduction + lists.join("\n")).toMatchFileSnapshot(join(ROOT, "llms.txt"));
});

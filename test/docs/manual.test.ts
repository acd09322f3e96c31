import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { filesIn, ROOT, textOf } from "../tidy/sources.ts";

const PAGES = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", ...filesIn("docs", /\.md$/)];

function anchorsOf(path: string): string[] {
  const headings = [...textOf(path).matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) => heading);
  return headings.map((each) =>
    each
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

test("manual: every link leads to a file, and to a heading in it", () => {
  const others = ["llms.txt", "examples/README.md", "src/README.md", "bench/README.md"];
  const dead = [...PAGES, ...others].flatMap((page) =>
    [...textOf(page).matchAll(/\]\(([^):]*?)(?:#([^)]+))?\)/g)].flatMap(([link, file, anchor]) => {
      const path = file ? join(dirname(page), file) : page;
      const leads = existsSync(join(ROOT, path)) && (!anchor || anchorsOf(path).includes(anchor));
      return leads ? [] : [`${page}: ${link}`];
    }),
  );
  expect(dead).toEqual([]);
});

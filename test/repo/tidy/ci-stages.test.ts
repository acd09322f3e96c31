import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { CORE, ONLY_FOR_RELEASE, runsInCi } from "../../../scripts/tests/ci-set.mjs";
import { GUARANTEES } from "../../../scripts/tests/guarantees.mjs";
import { ROOT, textOf } from "./files.ts";

test("ci: the GitHub workflow calls each stage of .ci/run, and nothing else", () => {
  const [, stages = "no stages"] = /""\) set -- (.+) ;;/.exec(textOf(".ci/run")) ?? [];
  const workflow = textOf(".github/workflows/ci.yml");
  expect(workflow).toContain(`stage: [${stages.replaceAll(" ", ", ")}]`);
  expect(workflow.match(/\brun: .*/g)).toEqual([`run: .ci/run \${{ matrix.stage }}`]);
});

test("ci: the files that ci-set.mjs names exist", () => {
  const gone = [...CORE, ...ONLY_FOR_RELEASE].filter((path) => !existsSync(join(ROOT, path)));
  expect(gone).toEqual([]);
});

// The chat example's test links both copies, whose types are compatible only within one version.
test("ci: the examples' packages have the same version of ai as etask", () => {
  const versionIn = (path: string) => JSON.parse(textOf(path)).packages["node_modules/ai"].version;
  expect(versionIn("test/repo/demo/packages/package-lock.json")).toBe(
    versionIn("package-lock.json"),
  );
});

test.for(Object.entries(GUARANTEES))("ci: it runs the tests that guard %s", ([page, guards]) => {
  const text = textOf(page).replace(/\s+/g, " ");
  expect(Object.keys(guards).filter((quote) => !text.includes(quote))).toEqual([]);
  for (const [quote, paths] of Object.entries(guards)) {
    const running = paths.filter((path) => existsSync(join(ROOT, path)) && runsInCi(path));
    expect(running, quote).toEqual(paths);
    expect(running, quote).not.toEqual([]);
  }
});

test.for([
  ["docs/reliability.md", "## What can still happen"],
  ["SECURITY.md", "## Reporting a vulnerability"],
] as const)("ci: each guarantee that %s lists has a guard", ([page, end]) => {
  const [lists = ""] = textOf(page).split(end);
  const items = lists.match(/^- .*(\n {2}.*)*/gm) ?? [];
  const quotes = Object.keys(GUARANTEES[page] ?? {});
  const unguarded = items
    .map((item) => item.replace(/\s+/g, " "))
    // That item promises nothing.
    .filter((item) => !item.startsWith("- **Your code.**"))
    .filter((item) => !quotes.some((quote) => item.includes(quote)));
  expect(items).not.toEqual([]);
  expect(unguarded).toEqual([]);
});

import { existsSync, readdirSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { expect, test } from "vitest";
import { createApp, defineTask, snooze } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { textOf } from "../tidy/files.ts";

const ROOT = new URL("../../../", import.meta.url);
const text = textOf("contributing/architecture.md");
const tour = textOf("src/README.md");
/** The guides that are about no feature. */
const INTRODUCTIONS = ["getting-started.md", "how-do-i.md", "from-celery.md", "from-temporal.md"];

function section(heading: string): string {
  return text.split(`\n## ${heading}\n`)[1]?.split("\n## ")[0] ?? "";
}

function matches(within: string, pattern: RegExp): string[] {
  return Array.from(within.matchAll(pattern), ([, found = ""]) => found);
}

/** Those of `files` in which a function is called during `work`. */
async function passed(files: readonly string[], work: () => Promise<void>): Promise<string[]> {
  const session = new Session();
  session.connect();
  try {
    await session.post("Profiler.enable");
    await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false });
    await work();
    const { result } = await session.post("Profiler.takePreciseCoverage");
    const ran = result
      .filter(({ functions }) => functions.some(({ ranges }) => (ranges[0]?.count ?? 0) > 0))
      .map(({ url }) => url);
    // The tests run what the sources were compiled to.
    return files.filter((file) => ran.some((url) => url.endsWith(`/${file.replace(/ts$/, "js")}`)));
  } finally {
    session.disconnect();
  }
}

test.each([
  ["contributing/architecture.md", 200],
  ["contributing/decisions.md", 20],
  ["src/README.md", 20],
])("%s: every path and every link on the page exists", (page, pathsMin) => {
  const paths = matches(textOf(page), /`([\w./-]+(?:\.ts|\.md|\/))`/g);
  const links = matches(textOf(page), /\]\(([^)#]+)[^)]*\)/g);
  expect(paths.length).toBeGreaterThan(pathsMin);
  const exists = (path: string) => ["src/", ""].some((at) => existsSync(new URL(at + path, ROOT)));
  expect(paths.filter((path) => !exists(path))).toEqual([]);
  expect(links.filter((link) => !existsSync(new URL(link, new URL(page, ROOT))))).toEqual([]);
});

test("architecture: the table of features has every guide once", () => {
  const linked = matches(section("Features"), /\(\.\.\/docs\/guides\/([^)#]+)/g);
  const guides = readdirSync(new URL("docs/guides", ROOT)).filter((name) => name.endsWith(".md"));
  expect([...INTRODUCTIONS, ...linked].sort()).toEqual(guides.sort());
});

test("architecture: the table of features names every folder of test/features/", () => {
  const folders = readdirSync(new URL("test/features", ROOT));
  const isNamed = (name: string) => section("Features").includes(`\`test/features/${name}/\``);
  expect(folders.filter((name) => !isNamed(name))).toEqual([]);
});

test("architecture: the floors name every folder of src/ and of task/", () => {
  const folders = ["", "task/"].flatMap((parent) =>
    readdirSync(new URL(`src/${parent}`, ROOT), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => `${parent}${name}/`),
  );
  expect(folders.filter((folder) => !section("Floors").includes(`\`${folder}\``))).toEqual([]);
});

test("tour: the glossary defines every word in bold", () => {
  const cells = matches(textOf("contributing/glossary.md"), /^\| ([^|]+) \|/gm);
  const defined = cells.flatMap((cell) => cell.split(", ")).flatMap((word) => [word, `${word}s`]);
  expect(matches(tour, /\*\*(.+?)\*\*/g).filter((word) => !defined.includes(word))).toEqual([]);
});

test("tour: one task passes the numbered files, and they are at most 25", async () => {
  const named = matches(tour, /^\d+\. `([^`]+)`/gm);
  expect(named.length).toBeLessThanOrEqual(25);
  expect(named.length).toBeGreaterThan(20);

  const double = defineTask({ name: "double", run: (n: number) => 2 * n });
  await using app = await createApp({ store: "memory:", tasks: [double], logger: false });
  await app.createWorker().start();
  // That worker would take a new task of its own app in the commit that creates it.
  const { store } = app;
  await using _producer = await createApp({ store, tasks: [double], logger: false });
  const run = async () => expect(await (await double.delay(2)).result()).toBe(4);
  expect(await passed(named, run)).toEqual(named);
});

test("architecture: one workflow passes the files of its walk", async () => {
  const named = matches(section("One workflow through the files"), /^\| \d+ \| `([^`]+)` \|/gm);
  expect(named.length).toBeGreaterThan(15);

  const ends = [2, snooze("1h")];
  const slow = defineTask({ name: "slow", run: () => ends.pop() });
  const flow = defineTask({
    name: "flow",
    run: async (_: null, ctx) => [await ctx.step("first", () => 1), await ctx.run(slow)],
  });
  await using app = await testApp({ tasks: [slow, flow] });
  const run = async () => {
    const handle = await flow.delay(null);
    await app.skip("2h");
    expect(await handle.result()).toEqual([1, 2]);
  };
  expect(await passed(named, run)).toEqual(named);
});

import { existsSync } from "node:fs";
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { CONTENTS, chaptersOf } from "../../../scripts/reference/contents.mjs";
import { startBrowser } from "../../features/dashboard/support.ts";
import { HANG_MS } from "../../support/hang.ts";
import { ROOT, runIn } from "../package/installed.ts";
import { textOf } from "../tidy/files.ts";

const BUILD_MS_MAX = 900_000;
const SOON = { timeout: HANG_MS };

/** The links of all pages of a site that lead to no file, or to no place in it. */
async function deadLinks(site: string): Promise<readonly string[]> {
  const files = await readdir(site, { recursive: true });
  const texts = files
    .filter((path) => path.endsWith(".html"))
    .map(async (path) => [path, await readFile(join(site, path), "utf8")] as const);
  const pages = new Map(await Promise.all(texts));
  const locations = new Map(
    [...pages].map(([path, text]) => [path, new Set(attributesOf(text, "id"))]),
  );
  return [...pages].flatMap(([page, text]) =>
    [...attributesOf(text, "href"), ...attributesOf(text, "src")]
      .filter((link) => !/^[a-z]+:/.test(link))
      .filter((link) => {
        const [path = "", location = ""] = link.split("#").map(decodeURIComponent);
        const target = path === "" ? page : join(dirname(page), path);
        const there = locations.get(target);
        return there ? location !== "" && !there.has(location) : !existsSync(join(site, target));
      })
      .map((link) => `${page}: ${link}`),
  );
}

function attributesOf(text: string, name: string): readonly string[] {
  return [...text.matchAll(new RegExp(` ${name}="([^"]*)"`, "g"))].map(([, value = ""]) => value);
}

let site: string;

beforeAll(async () => {
  site = await mkdtemp(join(tmpdir(), "etask-reference-"));
  const build = ["scripts/reference/build.mjs", site];
  const built = await runIn(ROOT, process.execPath, build, BUILD_MS_MAX);
  expect(built, built.stdout + built.stderr).toMatchObject({ code: 0 });
}, BUILD_MS_MAX);

afterAll(() => rm(site, { recursive: true, force: true }));

test("site: it has every module, and no link that leads nowhere", async () => {
  const { exports } = JSON.parse(textOf("package.json"));
  const modules = (await readdir(join(site, "modules"))).filter(
    // Namespaces, such as a default export, have a dot in their names.
    (name) => /^etask[^.]*\.html$/.test(name),
  );
  expect(modules).toHaveLength(Object.keys(exports).length - 1);
  expect(await deadLinks(site)).toEqual([]);
  expect(await readFile(join(site, "llms-full.txt"), "utf8")).toContain("# Workflows");
});

test("site: it names the pages for contributors, but does not contain them", async () => {
  const files = await readdir(site, { recursive: true });
  const pages = /^(docs|documents|media)\/.*(architecture|decisions|glossary|keyspace)/i;
  expect(files.filter((path) => pages.test(path))).toEqual([]);
  const page = await readFile(join(site, "documents/Contributing_to_etask.html"), "utf8");
  expect(page).toContain("Architecture (<code>contributing/architecture.md</code>)");
});

describe("site, in a browser", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
    return () => browser.close();
  }, BUILD_MS_MAX);

  async function open(path: string, width = 1280): Promise<Page> {
    const page = await browser.newPage({ viewport: { width, height: 800 } });
    onTestFinished(() => page.close());
    // Only the test's own time limit applies, which allows for a busy machine.
    page.setDefaultTimeout(0);
    await page.goto(pathToFileURL(join(site, path)).href);
    return page;
  }

  test("the sidebar has the chapters and pages of the contents page", async () => {
    const page = await open("index.html");
    const titles = chaptersOf(textOf(CONTENTS)).flatMap(({ title, pages }) => [
      title,
      ...pages.map((each) => each.title),
    ]);
    const sidebar = page.locator("#tsd-nav-container");
    await sidebar.getByText("API reference").waitFor();
    expect(await sidebar.textContent()).toContain(`${titles.join("")}API reference`);
  });

  test("the search finds words in the text of pages, and exports", async () => {
    const page = await open("index.html");
    await page.click("#tsd-search-trigger");
    const first = async () =>
      (await page.locator("#tsd-search-results li").allTextContents()).slice(0, 3).join("|");
    const pages = chaptersOf(textOf(CONTENTS)).flatMap((chapter) => chapter.pages);
    const titleOf = (name: string) => pages.find(({ path }) => path === `docs/${name}.md`)?.title;
    for (const [words, found] of [
      ["pgbouncer", titleOf("operating/postgres")],
      ["graceful shutdown", titleOf("operating/deployment")],
      // Only in the page's text.
      ["NTP", titleOf("reliability")],
      ["how do I set a time zone?", titleOf("guides/scheduling")],
      ["etask:task:finished", titleOf("telemetry")],
      ["defineTask", "etask.defineTask"],
      // The guide comes before the many options of this name.
      ["timeout", titleOf("guides/timeouts")],
    ] as const) {
      expect(found, words).toBeDefined();
      await page.fill("#tsd-search-input", words);
      await expect.poll(first, SOON).toContain(found);
    }
  });

  test("the API reference begins with the essentials, and lacks no export", async () => {
    const page = await open("modules/etask.html");
    const groups = await page.locator(".col-content details").evaluateAll((all) =>
      all.map((group) => ({
        title: group.querySelector("h2").textContent.trim(),
        names: [...group.querySelectorAll(".tsd-member-summary-name > a:first-of-type")].map(
          (link) => link.textContent,
        ),
      })),
    );
    const titleOf = (name: string) => groups.find(({ names }) => names.includes(name))?.title;
    expect(groups[0]?.names.slice(0, 2)).toEqual(["createApp", "defineTask"]);
    for (const name of ["Broker", "Backend"]) expect(titleOf(name)).toBe("Inspect and control");
    const apart = ["Errors", "Store internals"];
    expect(["TimeoutError", "openStore"].map(titleOf)).toEqual(apart);
    expect(groups.slice(-3, -1).map(({ title }) => title)).toEqual(apart);
    const exported =
      textOf("src/index.ts")
        .replace(/^.*\n/, "")
        .match(/\w+(?=,| \} from)/g) ?? [];
    expect(exported.length).toBeGreaterThan(300);
    expect(exported.filter((name) => titleOf(name) === undefined)).toEqual([]);
  });

  test("the diagram of Concepts is drawn, and needs no other host", async () => {
    const path = "documents/Concepts.html";
    const page = await open(path);
    const labels = await page.locator(".diagram svg text").allTextContents();
    expect(labels).toEqual(expect.arrayContaining(["Broker", "agent on a node", "when due"]));
    expect(await page.locator(".col-content").innerText()).not.toContain("flowchart");
    expect(await readFile(join(site, path), "utf8")).not.toMatch(/@import|(src="|url\(.?)https?:/);
  });

  test.each([
    "documents/Options.html",
    "documents/Concepts.html",
    "modules/etask.html",
    "index.html",
  ])("on a phone, %s fits the screen", async (path) => {
    const page = await open(path, 375);
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(375);
  });

  test("on a phone, the menu opens the sidebar", async () => {
    const page = await open("index.html", 375);
    await page.click("#tsd-toolbar-menu-trigger");
    await page.locator("#tsd-nav-container").getByText("The etask manual").click();
    await page.getByRole("heading", { name: "Start here" }).waitFor();
  });
});

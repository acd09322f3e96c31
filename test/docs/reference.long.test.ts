import { existsSync } from "node:fs";
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { ROOT, runIn } from "../package/installed.ts";

const BUILD_MS_MAX = 900_000;

/** The links of all pages of a site that lead to no file, or to no place in it. */
async function deadLinks(site: string): Promise<readonly string[]> {
  const files = await readdir(site, { recursive: true });
  const texts = files
    .filter((path) => path.endsWith(".html"))
    .map(async (path) => [path, await readFile(join(site, path), "utf8")] as const);
  const pages = new Map(await Promise.all(texts));
  const places = new Map(
    [...pages].map(([path, text]) => [path, new Set(attributesOf(text, "id"))]),
  );
  return [...pages].flatMap(([page, text]) =>
    [...attributesOf(text, "href"), ...attributesOf(text, "src")]
      .filter((link) => !/^[a-z]+:/.test(link))
      .filter((link) => {
        const [path = "", place = ""] = link.split("#").map(decodeURIComponent);
        const target = path === "" ? page : join(dirname(page), path);
        const there = places.get(target);
        return there ? place !== "" && !there.has(place) : !existsSync(join(site, target));
      })
      .map((link) => `${page}: ${link}`),
  );
}

function attributesOf(text: string, name: string): readonly string[] {
  return [...text.matchAll(new RegExp(` ${name}="([^"]*)"`, "g"))].map(([, value = ""]) => value);
}

test(
  "docs: the reference has every module, and no link that leads nowhere",
  async () => {
    const site = await mkdtemp(join(tmpdir(), "etask-reference-"));
    try {
      const build = ["scripts/reference/build.mjs", site];
      const built = await runIn(ROOT, process.execPath, build, BUILD_MS_MAX);
      expect(built, built.stdout + built.stderr).toMatchObject({ code: 0 });
      const { exports } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
      const modules = (await readdir(join(site, "modules"))).filter(
        (name) => !name.includes("mentioned"),
      );
      expect(modules).toHaveLength(Object.keys(exports).length - 1);
      const pages = (await readdir(site, { recursive: true })).join(" ");
      expect([pages.includes(".Tasks.html"), pages.includes(".Broker.html")]).toEqual([
        true,
        false,
      ]);
      expect(await deadLinks(site)).toEqual([]);
      expect(await readFile(join(site, "llms-full.txt"), "utf8")).toContain("# Workflows");
    } finally {
      await rm(site, { recursive: true, force: true });
    }
  },
  BUILD_MS_MAX,
);

import { readdir, readFile } from "node:fs/promises";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";

const PAGE = new URL("../../../dist/dashboard/page/", import.meta.url);

test("dashboard: the page is small, compressed as servers send it", async () => {
  const names = await readdir(PAGE);
  const files = await Promise.all(names.map((name) => readFile(new URL(name, PAGE))));
  const sizes = new Map(names.map((name, n) => [name, gzipSync(files[n] ?? "").length]));
  const html = await readFile(new URL("index.html", PAGE), "utf8");
  const first = names.filter((name) => name === "index.html" || html.includes(`assets/${name}`));
  const sum = (of: readonly string[]) => of.reduce((all, name) => all + (sizes.get(name) ?? 0), 0);
  expect(first.length).toBeGreaterThan(2);
  expect([sum(first), first]).toEqual([expect.toSatisfy((size) => size <= 46_600), first]);
  expect([sum(names), names]).toEqual([expect.toSatisfy((size) => size <= 120_000), names]);
});

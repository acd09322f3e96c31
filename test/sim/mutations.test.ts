import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { MUTATIONS } from "../../sim/mutations/mutations.ts";

test("mutations: sim/mutations/README.md names each of them, and what finds it", async () => {
  const text = await readFile(new URL("../../sim/mutations/README.md", import.meta.url), "utf8");
  for (const { name, bug, source, caughtBy, when } of MUTATIONS) {
    expect(text).toContain(`| ${name} | ${bug} | ${source} | ${when} | ${caughtBy.join(", ")} |`);
  }
  expect(new Set(MUTATIONS.map(({ name }) => name)).size).toBe(MUTATIONS.length);
});

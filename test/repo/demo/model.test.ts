import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { openFolder } from "../../support/program.ts";
import { expectModelExample } from "./model-example.ts";

failOnMistakes();

test("model: the example runs in a folder", async () => {
  await using folder = await openFolder();
  await expectModelExample(`embedded:${folder.path}`);
});

test("model: the page on concepts shows that example", async () => {
  const read = (path: string) => readFile(new URL(`../../../${path}`, import.meta.url), "utf8");
  const example = await read("examples/model.ts");
  expect(await read("docs/concepts.md")).toContain(example.slice(example.indexOf("\nimport ")));
});

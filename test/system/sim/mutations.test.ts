import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { MUTATIONS } from "../../../sim/mutations/all-mutations.ts";
import { builtWith, editedSources } from "../../../sim/mutations/run-mutation.ts";
import { KNOWN_BUGS } from "../model/known-bugs.ts";

test("mutations: sim/mutations/README.md names each of them, and what finds it", async () => {
  const text = await readFile(new URL("../../../sim/mutations/README.md", import.meta.url), "utf8");
  for (const { name, bug, source, caughtBy, when } of MUTATIONS) {
    expect(text).toContain(`| ${name} | ${bug} | ${source} | ${when} | ${caughtBy.join(", ")} |`);
  }
  expect(new Set(MUTATIONS.map(({ name }) => name)).size).toBe(MUTATIONS.length);
});

test("mutations: the patch of each known bug still applies", async () => {
  const patches = [...MUTATIONS, ...KNOWN_BUGS.map(({ bug, edits }) => ({ name: bug, edits }))];
  const outcomes = await Promise.allSettled(patches.map(editedSources));
  const stale = outcomes.filter((each) => each.status === "rejected");
  expect(stale.map(({ reason }) => reason.message)).toEqual([]);
});

test("mutations: a patch reaches the importers of its file, and no later load", async () => {
  const edit = { file: "src/base/version.ts", find: '= "', replace: '= "edited ' };
  const messageWith = async (edits: (typeof edit)[]) => {
    const built = await builtWith({ name: "a version", edits }, "src/base/package-folder.ts");
    return (built.missingFile as (detail: string) => Error)("").message;
  };
  const unchanged = await messageWith([]);
  expect(await messageWith([edit])).toContain("etask edited ");
  expect(await messageWith([])).toBe(unchanged);
});

test("mutations: a patch that does not apply names its bug, its file and its text", async () => {
  const file = "src/base/version.ts";
  const edits = [{ file, find: "no such text", replace: "" }];
  await expect(builtWith({ name: "stale", edits }, file)).rejects.toThrow(
    `"stale" does not fit ${file} any more: "no such text" is there 0 times`,
  );
});

import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { MUTATIONS } from "../../../sim/mutations/mutations.ts";
import { editedSources } from "../../../sim/mutations/run-mutation.ts";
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

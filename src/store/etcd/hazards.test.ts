import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { hazardsOf, readsTogether, refusalOf } from "./hazards.ts";

test.each([
  ["3.4.23", 9],
  ["3.5.16", 7],
  ["3.5.36", 1],
  ["3.5.37", 0],
  ["3.6.17", 1],
  ["3.6.18", 0],
  ["3.7.0", 2],
  ["3.7.4", 1],
  ["3.7.5", 0],
  ["3.8.0-rc.1", 0],
  ["not a version", 0],
])("hazards: etcd %s has %i", (version, count) => {
  expect(hazardsOf(version)).toHaveLength(count);
});

test("hazards: each has an advice, and the end of a release line is one of them", () => {
  for (const { advice } of hazardsOf("3.4.0")) expect(advice).not.toBe("");
  expect(hazardsOf("3.4.45").map(({ hazard }) => hazard)).toContainEqual(
    expect.stringContaining("no longer maintained"),
  );
});

test("hazards: stale reads were introduced in 3.4.20", () => {
  const stale = (version: string) =>
    hazardsOf(version).some(({ hazard }) => hazard.includes("stale"));
  expect([stale("3.4.19"), stale("3.4.20"), stale("3.4.42"), stale("3.5.0")]).toEqual([
    false,
    true,
    false,
    true,
  ]);
});

test("hazards: reads are combined only where that cannot crash a server", () => {
  const versions = ["3.4.22", "3.4.23", "3.5.6", "3.5.7", "3.6.0", "odd"];
  expect(versions.filter(readsTogether)).toEqual(["3.4.23", "3.5.7", "3.6.0"]);
});

test("hazards: versions that corrupt data or lack required features are refused", () => {
  for (const version of ["3.5.0", "3.5.1", "3.5.2", "3.3.27", "2.3.8"]) {
    expect(refusalOf(version)).toContain(version);
  }
  for (const version of ["3.4.0", "3.4.23", "3.5.3", "3.6.0", "4.0.0", "odd"]) {
    expect(refusalOf(version)).toBeUndefined();
  }
});

test("hazards: the versions that docs/reliability.md recommends have none", () => {
  const doc = readFileSync(new URL("../../../docs/reliability.md", import.meta.url), "utf8");
  const [, versions = ""] = /From (.+) on, etask knows of none/.exec(doc) ?? [];
  expect(versions.split(/, | and /)).toEqual(["3.5.37", "3.6.18", "3.7.5"]);
  expect(versions.split(/, | and /).flatMap(hazardsOf)).toEqual([]);
});

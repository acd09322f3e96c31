/** Code that was written for the previous release still compiles, and means the same. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { breakingChanges, readUserTypes, type UserTypes } from "./user-types.ts";

const recorded = new URL(`./user-types-${PREVIOUS_RELEASE}.json`, import.meta.url);
const before: UserTypes = JSON.parse(readFileSync(recorded, "utf8"));

test("types: what users build, extend, call and read is compatible with the previous release", () => {
  expect(breakingChanges(before, readUserTypes(ROOT, { like: before }))).toEqual([]);
});

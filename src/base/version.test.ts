import { expect, test } from "vitest";
import { isOlderVersion } from "./version.ts";

test.each([
  ["0.4.0", true],
  ["0.4.12", true],
  ["0.5.0", false],
  ["0.5.0-rc.1", false],
  ["0.10.0", false],
  ["1", false],
])("version: whether %s is older than 0.5.0", (version, isOlder) => {
  expect(isOlderVersion(version, "0.5.0")).toBe(isOlder);
});

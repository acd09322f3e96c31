import { expect, test } from "vitest";
import { flagsForProcess, flagsForThread } from "./runner-flags.ts";

const ALL = [
  "--inspect=9229",
  "--import",
  "tsx",
  "--max-http-header-size=99999",
  "-C",
  "dev",
  "--require=./first.cjs",
  "--max-old-space-size=64",
  "--max_old_space_size=64",
  "--expose-gc",
  "--env-file",
  ".env",
  "--inspect-port",
  "0",
  "--test-reporter",
  "dot",
  "--import=./otel.js",
];
const TEXT = ["--input-type", "module", "-e", "run()"];

test("runner: a process gets the flags of its worker, but for those about the worker alone", () => {
  expect(flagsForProcess([...ALL, ...TEXT])).toEqual([
    "--import",
    "tsx",
    "--max-http-header-size=99999",
    "-C",
    "dev",
    "--require=./first.cjs",
    "--expose-gc",
    "--import=./otel.js",
  ]);
});

test("runner: a thread inherits all flags, or those about modules where Node lets it not", () => {
  expect(flagsForThread(ALL)).toBe("inherited");
  expect(flagsForThread([...ALL, ...TEXT])).toEqual([
    "--import",
    "tsx",
    "-C",
    "dev",
    "--require=./first.cjs",
    "--import=./otel.js",
  ]);
});

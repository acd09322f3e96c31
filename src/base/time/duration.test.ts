import * as fc from "fast-check";
import { expect, test } from "vitest";
import { durationMs } from "./duration.ts";

const read = (given: number | string) => durationMs("pause", given, 0, 30 * 86_400_000);

test.each([
  ["250ms", 250],
  ["30s", 30_000],
  ["1.5 s", 1_500],
  [" 5m ", 300_000],
  ["2h", 7_200_000],
  ["7d", 604_800_000],
  ["1h30m", 5_400_000],
  ["5min", 300_000],
  ["3 days", 259_200_000],
  ["3m 20s", 200_000],
  ["1 Hour, 30 Minutes and 5 secs", 5_405_000],
  ["2\u00a0weeks", 1_209_600_000],
  ["1m5ms", 60_005],
  ["120m", 7_200_000],
  ["0ms", 0],
  [0, 0],
  [1_234, 1_234],
  [0.4, 0],
] as const)("duration: %j is %d ms", (given, ms) => {
  expect(read(given)).toBe(ms);
});

test.each([
  "",
  "5",
  "m",
  "-5s",
  "1h30",
  "1:30",
  "5s 5m",
  "5m5m",
  "5m,",
  "5 m s",
  "1e3ms",
  ".5s",
  "5M",
  Number.NaN,
  -1,
])("duration: %j is refused with the option's name and what is allowed", (given) => {
  expect(() => read(given)).toThrow(
    expect.objectContaining({
      code: "INVALID_OPTIONS",
      message: expect.stringMatching(/^pause must be a duration from 0ms to 30d/),
    }),
  );
});

test("duration: a value outside of the bounds is refused, and one at a bound is not", () => {
  const bounded = (given: number | string) => durationMs("pause", given, 1_000, 60_000);
  expect([bounded("1s"), bounded("1m")]).toEqual([1_000, 60_000]);
  for (const given of [999, "61s", Number.POSITIVE_INFINITY]) {
    expect(() => bounded(given)).toThrow(expect.objectContaining({ code: "INVALID_OPTIONS" }));
  }
});

test("duration: a number of milliseconds and its text mean the same", async () => {
  await fc.assert(
    fc.property(fc.nat(2_000_000_000), (ms) => {
      expect(read(`${ms}ms`)).toBe(read(ms));
    }),
  );
});

test.each([
  ["5M", 'write "min" for minutes'],
  ["1 month", "use days or weeks"],
  ["1,500s", "A comma is ambiguous"],
])("duration: %j is ambiguous, and the error says what to write", (given, advice) => {
  expect(() => read(given)).toThrow(advice);
});

test.each([
  [1_000, 3_600_000, '"30s", "5m"'],
  [1_000, 2_000, '"1s"'],
])("duration: the examples in an error are from %i to %i ms", (min, max, examples) => {
  expect(() => durationMs("pause", 0, min, max)).toThrow(`such as ${examples}; got 0.`);
});

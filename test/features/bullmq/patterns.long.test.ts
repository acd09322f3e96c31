import { createRequire } from "node:module";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ensurePeers } from "../../../bench/peers/packages/import-peer.ts";
import { ROOT } from "../../../scripts/setup.mjs";
import { cronOf } from "../../../src/bullmq/patterns.ts";
import { resolveTiming } from "../../../src/schedule/resolve-schedule.ts";
import { nextTicks } from "../../../src/schedule/timing.ts";
import { extent } from "../../support/extent.ts";

const PATTERNS = extent(300, 3_000);
const COUNT = 5;

function field(first: number, last: number, ...special: string[]) {
  const value = fc.integer({ min: first, max: last });
  const step = fc.constantFrom(1, 2, 3, 5, 7, last, last + 1, 90);
  const range = fc.tuple(value, value).map((ends) => ends.sort((a, b) => a - b).join("-"));
  const stepped = fc.tuple(fc.oneof(fc.constant("*"), value, range), step);
  return fc.oneof(
    fc.constant("*"),
    fc.constantFrom("*", "?", ...special),
    fc.uniqueArray(value, { minLength: 1, maxLength: 3 }).map(String),
    range,
    stepped.map((parts) => parts.join("/")),
  );
}

const patterns = fc
  .tuple(
    fc.constantFrom("", "", "30"),
    fc.oneof(fc.constant("15"), field(0, 59)),
    fc.oneof(fc.constant("3"), field(0, 23)),
    field(1, 31, "L", "1,L"),
    field(1, 12, "jan", "FEB-may", "mar/2"),
    field(0, 7, "sun", "MON-FRI", "5L", "7L", "1#2", "fri#5"),
  )
  .map((fields) => fields.join(" ").trim());

function unlessRefused(times: () => number[]): number[] | undefined {
  try {
    return times();
  } catch {
    return undefined;
  }
}

test("bullmq: a pattern has the times that it has in BullMQ 5 and 6, or is refused", async () => {
  await ensurePeers();
  const parserOf = (peer: string) =>
    createRequire(`${ROOT}/bench/peers/packages/node_modules/${peer}/`)("cron-parser");
  const parsers = [
    parserOf("bullmq5").parseExpression,
    parserOf("bullmq").CronExpressionParser.parse,
  ];
  const starts = fc.integer({ min: Date.UTC(2030, 0), max: Date.UTC(2034, 0) });
  let compared = 0;
  const agrees = fc.property(patterns, starts, (pattern, currentDate) => {
    const timing = () => resolveTiming({ cron: cronOf(pattern), timeZone: "UTC" });
    const ours = unlessRefused(() => nextTicks(timing(), currentDate, COUNT));
    for (const parse of ours ? parsers : []) {
      const theirs = unlessRefused(() => {
        const times = parse(pattern, { currentDate, tz: "UTC" });
        return Array.from({ length: COUNT }, () => times.next().getTime());
      });
      if (!theirs) continue;
      expect(ours).toEqual(theirs);
      compared += 1;
    }
  });
  await fc.assert(agrees, { numRuns: PATTERNS });
  expect(compared).toBeGreaterThan(PATTERNS * 1.4);
});

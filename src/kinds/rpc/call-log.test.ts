import * as fc from "fast-check";
import { expect, test } from "vitest";
import { CallLog, LOG_BYTES_MAX, linesAfter } from "./call-log.ts";

test("call log: a reader gets each line once, or is told how many it has missed", async () => {
  const step = fc.record({
    lines: fc.constantFrom(1, 3, 400, 30_000),
    padding: fc.constantFrom("", "ü\u0001".repeat(40)),
    reader: fc.constantFrom("away", "attached", "new"),
  });
  const property = fc.property(fc.array(step, { maxLength: 6 }), (steps) => {
    const log = new CallLog("c");
    let [written, count] = [0, 0];
    for (const { lines, padding, reader } of steps) {
      log.add(Array.from({ length: lines }, () => `${written++} ${padding}`).join("\n"));
      expect(Buffer.byteLength(JSON.stringify(log.from(0).lines))).toBeLessThan(LOG_BYTES_MAX + 2);
      if (reader === "away") continue;
      const got = [...linesAfter(log.from(reader === "new" ? 0 : count), count)];
      const missed = Number(/^… (\d+) lines/.exec(got[0] ?? "")?.[1] ?? 0);
      if (missed > 0) got.shift();
      expect(got.every((line, at) => Number.parseInt(line, 10) === count + missed + at)).toBe(true);
      count += missed + got.length;
      expect(count).toBe(written);
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 20 });
});

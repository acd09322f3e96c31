import * as fc from "fast-check";
import { expect, test } from "vitest";
import { lastLogLines, logLines } from "./log.ts";

test("log: the last lines of a text are those of all its lines, and the others are counted", async () => {
  const text = fc.array(fc.constantFrom("\n", "\r\n", "a", "bc", ""), { maxLength: 30 });
  await fc.assert(
    fc.property(text, fc.integer({ min: 1, max: 12 }), (parts, most) => {
      const all = logLines(parts.join(""));
      const { before, lines } = lastLogLines(parts.join(""), most);
      expect(lines).toEqual(all.slice(-most));
      expect(before).toBe(all.length - lines.length);
    }),
  );
});

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { INSTANT_MS_MAX, instantMs } from "../time/date.ts";
import { ageText, durationMs, durationText, TEN_YEARS_MS } from "../time/duration.ts";
import { momentMs } from "../time/moment.ts";
import { parseRate, rateText } from "../time/rate.ts";
import { byteSize, shownBytes } from "./byte-size.ts";
import { wholeNumber } from "./whole-number.ts";

/** Multiples of every unit, which uniform numbers would hardly ever be. */
const durations = fc
  .tuple(fc.nat(3_650), fc.constantFrom(1, 7, 1_000, 1_001, 60_000, 3_600_000, 86_400_000))
  .map(([count, unit]) => count * unit);
const read = (text: string) => durationMs("it", text, 0, TEN_YEARS_MS);

test("round trip: a printed duration is read as the same one", async () => {
  await fc.assert(
    fc.property(durations, (ms) => {
      expect(read(durationText(ms))).toBe(ms);
    }),
  );
});

test("round trip: a duration in several units is read as their sum", async () => {
  const units = [86_400_000, 3_600_000, 60_000, 1_000, 1];
  const parts = fc.subarray(units, { minLength: 1 });
  await fc.assert(
    fc.property(parts, fc.integer({ min: 1, max: 23 }), fc.boolean(), (some, count, spaced) => {
      const text = some.map((unit) => durationText(count * unit)).join(spaced ? " " : "");
      expect(read(text)).toBe(some.reduce((sum, unit) => sum + count * unit, 0));
    }),
  );
});

test("round trip: a printed age is read as a moment with the same age", async () => {
  const now = Date.UTC(2030, 0, 31);
  await fc.assert(
    fc.property(durations, (ms) => {
      expect(ageText(now - momentMs("it", `${ageText(ms)} ago`, now))).toBe(ageText(ms));
    }),
  );
});

test("round trip: a printed size is read to within its last digit", async () => {
  const sizes = fc.tuple(fc.nat(5_000), fc.nat(4)).map(([count, power]) => count * 1_024 ** power);
  await fc.assert(
    fc.property(sizes, (bytes) => {
      const again = byteSize("it", shownBytes(bytes), 0, Number.MAX_SAFE_INTEGER);
      expect(Math.abs(again - bytes)).toBeLessThanOrEqual(bytes * 0.05);
    }),
  );
});

test("round trip: a printed date is read as the same instant", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: INSTANT_MS_MAX }), fc.boolean(), (any, whole) => {
      const ms = whole ? any - (any % 1_000) : any;
      const text = new Date(ms).toISOString();
      for (const each of [text, text.replace(".000Z", "Z"), text.replace("T", " ")]) {
        expect([instantMs("it", each), momentMs("it", each, 0)]).toEqual([ms, ms]);
      }
    }),
  );
});

test("round trip: a printed rate is read as the same one", async () => {
  const bounds = { countMax: 1_000, perMsMin: 0, perMsMax: TEN_YEARS_MS };
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 1_000 }), durations, (count, perMs) => {
      const inWords = `${count.toLocaleString("en")} in ${durationText(perMs)}`;
      for (const text of [rateText({ count, perMs }), inWords]) {
        expect(parseRate("it", text, bounds)).toEqual({ count, perMs });
      }
    }),
  );
});

test("round trip: a printed count is read as the same one, and a German one never as less", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1_000, max: Number.MAX_SAFE_INTEGER }), (count) => {
      expect(wholeNumber("it", count.toLocaleString("en"))).toBe(count);
      expect(() => wholeNumber("it", count.toLocaleString("de"))).toThrow(`mean ${count}?`);
    }),
  );
});

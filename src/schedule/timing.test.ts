import * as fc from "fast-check";
import { expect, test } from "vitest";
import { lastTickUpTo, nextTick, nextTicks, type TimingRecord, ticksFrom } from "./timing.ts";

const UTC = { timeZone: "UTC", dst: { missing: "shift", repeated: "first" } } as const;

test("rhythm: an interval is anchored at the epoch and does not drift", () => {
  expect(nextTicks({ everyMs: 10_000 }, 1_700_000_001_234, 3)).toEqual([
    1_700_000_010_000, 1_700_000_020_000, 1_700_000_030_000,
  ]);
  expect(nextTick({ everyMs: 10_000 }, 1_700_000_010_000)).toBe(1_700_000_020_000);
});

test("rhythm: with a start, an interval is anchored there, and its first instant is the start", () => {
  const rhythm: TimingRecord = { everyMs: 10_000, startAt: 5_123, endAt: 25_123 };
  expect(nextTicks(rhythm, 0, 9)).toEqual([5_123, 15_123, 25_123]);
  expect(nextTick(rhythm, 25_123)).toBeUndefined();
});

test("rhythm: a one-off comes once", () => {
  expect(nextTick({ at: 100 }, 99)).toBe(100);
  expect(nextTick({ at: 100 }, 100)).toBeUndefined();
});

test("rhythm: cron stays within start and end, both included", () => {
  const [startAt, endAt] = [Date.UTC(2030, 0, 1), Date.UTC(2030, 0, 3)];
  const rhythm: TimingRecord = { cron: "@daily", ...UTC, startAt, endAt };
  expect(nextTicks(rhythm, 0, 9)).toEqual([startAt, startAt + 86_400_000, endAt]);
});

test("rhythm: there is no instant beyond what keys can name", () => {
  expect(nextTick({ cron: "@yearly", ...UTC }, Date.UTC(2286, 0, 1))).toBeUndefined();
});

test("rhythm: ticksFrom lists what lies in between, with the first and without the end", () => {
  expect(ticksFrom({ everyMs: 10 }, 20, 50, 9)).toEqual([20, 30, 40]);
  expect(ticksFrom({ everyMs: 10, endAt: 30 }, 20, 50, 9)).toEqual([20, 30]);
  expect(ticksFrom({ everyMs: 10 }, 20, 50, 2)).toEqual([20, 30]);
});

test("rhythm: the last instant up to now is the one that counting would find", async () => {
  const rhythm = fc.oneof(
    fc.integer({ min: 1_000, max: 10_000_000 }).map((everyMs): TimingRecord => ({ everyMs })),
    fc.constantFrom("* * * * *", "0 */3 * * *", "30 2 * * *", "*/10 1-4 * * MON", "0 0 L * *").map(
      (cron): TimingRecord => ({
        cron,
        timeZone: "America/New_York",
        dst: { missing: "shift", repeated: "both" },
      }),
    ),
  );
  const instant = fc.integer({ min: Date.UTC(2020, 0, 1), max: Date.UTC(2035, 0, 1) });
  await fc.assert(
    fc.property(rhythm, instant, fc.integer({ min: 0, max: 864_000_000 }), (each, after, ms) => {
      const first = nextTick(each, after);
      if (first === undefined) return;
      const now = first + ms;
      const last = lastTickUpTo(each, first, now);
      expect(last).toBeLessThanOrEqual(now);
      expect(nextTick(each, last - 1)).toBe(last);
      expect(nextTick(each, last) ?? Number.POSITIVE_INFINITY).toBeGreaterThan(now);
    }),
    { numRuns: 500 },
  );
});

// `Temporal` refuses all of these. In the zones of System V, summer time begins late in April.
test.each([
  ["JST", "2030-04-27T00:00", "2030-04-28T00:00"],
  ["pst", "2030-04-27T16:00", "2030-04-28T16:00"],
  ["US/Pacific-New", "2030-04-27T16:00", "2030-04-28T16:00"],
  ["Canada/East-Saskatchewan", "2030-04-27T15:00", "2030-04-28T15:00"],
  ["SystemV/HST10", "2030-04-27T19:00", "2030-04-28T19:00"],
  ["SystemV/EST5EDT", "2030-04-27T14:00", "2030-04-28T13:00"],
])("rhythm: a stored schedule keeps its ticks in the zone %s", (timeZone, ...expected) => {
  const ticks = nextTicks({ ...UTC, cron: "0 9 * * *", timeZone }, Date.UTC(2030, 3, 27) - 1, 2);
  expect(ticks).toEqual(expected.map((time) => Date.parse(`${time}Z`)));
});

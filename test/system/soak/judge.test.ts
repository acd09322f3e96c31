import { expect, test } from "vitest";
import { chanceFor } from "../../../sim/engine/chance.ts";
import { type Course, judge, type Reading } from "../../../soak/judge/judge.ts";
import { median } from "../../../soak/judge/trend.ts";

const MINUTE_MS = 60_000;
const READINGS = 240;

/** The course of one metric of a process that lived for so many minutes. */
function courseOf(
  metric: string,
  minutes: number,
  valueAt: (minute: number, noise: () => number) => number,
  seed = 1,
): Course | undefined {
  const chance = chanceFor(seed, "series");
  const noise = () => chance.between(-1, 1);
  const readings = Array.from({ length: READINGS }, (_, index): Reading => {
    const at = (index * minutes * MINUTE_MS) / READINGS;
    return { at, process: "worker", values: { [metric]: valueAt(at / MINUTE_MS, noise) } };
  });
  return judge(readings)[0];
}

/** What a heap looks like: a code cache that fills, small noise, and now and then a large task. */
function soundHeap(minute: number, noise: () => number): number {
  const warming = 5 * (1 - Math.exp(-minute / 4));
  return 14 + warming + 0.3 * noise() + (noise() > 0.9 ? 3 : 0);
}

test("soak: a leak of a few megabytes an hour is seen within half an hour of noise", () => {
  const course = courseOf("heap", 30, (at, noise) => soundHeap(at, noise) + (12 * at) / 60);
  expect(course).toMatchObject({ process: "worker", metric: "heap", grows: true });
  expect(course?.perHour).toBeGreaterThan(9);
  expect(course?.perHour).toBeLessThan(16);
});

test("soak: one that gets slower, but does not end, is seen", () => {
  const course = courseOf("heap", 30, (at, noise) => soundHeap(at, noise) + 3 * Math.sqrt(at));
  expect(course?.grows).toBe(true);
});

test("soak: a handle that is forgotten every other minute is seen", () => {
  expect(courseOf("handles", 30, (at, noise) => 12 + Math.floor(at / 2) + noise())?.grows).toBe(
    true,
  );
});

test.each<[what: string, metric: string, valueAt: Parameters<typeof courseOf>[2]]>([
  ["a heap that warms up", "heap", soundHeap],
  ["a cache that fills and stays", "heap", (at, noise) => 14 + Math.min(at, 12) + 0.3 * noise()],
  ["the saw of sweeps", "keys", (at, noise) => 150 + 500 * ((at / 1.4) % 1) + 20 * noise()],
  ["a step", "rss", (at, noise) => (at < 17 ? 100 : 140) + 5 * noise()],
  ["what falls", "heap", (at, noise) => 40 - at + noise()],
  ["what never changes", "files", () => 28],
])("soak: %s is no leak", (_what, metric, valueAt) => {
  for (let seed = 1; seed <= 200; seed += 1) {
    expect(courseOf(metric, 30, valueAt, seed)).toMatchObject({ grows: false });
  }
});

test("soak: memory that wanders is hardly ever taken for a leak", () => {
  const alarms = Array.from({ length: 500 }, (_, seed) => {
    let level = 130;
    return courseOf(
      "rss",
      30,
      (_at, noise) => {
        // Drawn back to where it was, as fragments are used again.
        level += 2 * noise() - (level - 130) / 50;
        return level;
      },
      seed,
    )?.grows;
  });
  expect(alarms.filter(Boolean).length).toBeLessThan(3);
});

test("soak: a process that came late, or left, is not judged", () => {
  const readings = Array.from({ length: READINGS }, (_, index): Reading[] => [
    { at: index * 1_000, process: "user", values: { heap: 14 } },
    { at: index * 1_000, process: index < 200 ? "guest-1" : "guest-2", values: { heap: index } },
  ]);
  expect(judge(readings.flat()).map(({ process }) => process)).toEqual(["user"]);
});

test("soak: a short run says from which growth on it would have seen a leak, and judges no saw", () => {
  const short = courseOf("heap", 2, soundHeap);
  expect(short?.grows).toBe(false);
  expect(short?.leastSeen).toBeGreaterThan(60);
  expect(courseOf("keys", 2, (at) => 100 * at)).toBeUndefined();
});

test("soak: medians", () => {
  expect([median([3, 1, 2]), median([4, 1, 3, 2]), median([7])]).toEqual([2, 2.5, 7]);
});

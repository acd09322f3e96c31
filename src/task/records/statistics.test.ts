import { expect, test } from "vitest";
import { RecordMalformedError } from "../../base/errors.ts";
import { encodeRecord } from "./records.ts";
import {
  decodeStatistics,
  type EndedAttempt,
  KINDS_MAX,
  OTHERS,
  Statistics,
  TIME_BUCKETS_S,
} from "./statistics.ts";

const attempt = (more: Partial<EndedAttempt> = {}): EndedAttempt => {
  return { queue: "q", name: "t", ranMs: 10, waitedMs: 0, ...more };
};

test("statistics: attempts are counted by their end, their times in buckets", () => {
  const statistics = new Statistics();
  statistics.note(attempt(), "succeeded");
  statistics.note(attempt({ ranMs: 25, waitedMs: undefined }), "retry");
  statistics.note(attempt({ ranMs: 7_200_001, waitedMs: 5 }), "succeeded");
  const [kind] = statistics.kinds;
  expect(kind?.ended).toEqual({ succeeded: 2, retry: 1 });
  expect(kind?.ran).toEqual({
    sumMs: 7_200_036,
    maxMs: 7_200_001,
    counts: [0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1],
  });
  expect(kind?.waited).toEqual({
    sumMs: 5,
    maxMs: 5,
    counts: [2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
  });
  expect(kind?.ran.counts).toHaveLength(TIME_BUCKETS_S.length + 1);
});

test("statistics: what several workers wrote adds up, also after a way through the store", () => {
  const one = new Statistics();
  one.note(attempt(), "succeeded");
  one.note(attempt({ name: "other" }), "succeeded");
  const sum = new Statistics();
  for (let times = 0; times < 3; times += 1) {
    sum.add(decodeStatistics(encodeRecord({ kinds: one.kinds })));
  }
  expect(sum.kinds.map(({ name, ended }) => [name, ended])).toEqual([
    ["t", { succeeded: 3 }],
    ["other", { succeeded: 3 }],
  ]);
  expect(sum.kinds[0]?.ran.sumMs).toBe(30);
});

test("statistics: a thousand queues do not make a thousand rows, and nothing is lost", () => {
  const statistics = new Statistics();
  for (let n = 0; n < 1_000; n += 1) statistics.note(attempt({ queue: `q${n}` }), "succeeded");
  const { kinds } = statistics;
  expect(kinds).toHaveLength(KINDS_MAX + 1);
  expect(kinds.at(-1)).toMatchObject({ queue: OTHERS, name: OTHERS, ended: { succeeded: 800 } });
  expect(encodeRecord({ kinds }).length).toBeLessThan(60_000);
});

test("statistics: what is none is refused", () => {
  for (const record of [{}, { kinds: [{}] }, { kinds: [{ ...attempt(), ended: { a: "b" } }] }]) {
    expect(() => decodeStatistics(encodeRecord(record))).toThrow(RecordMalformedError);
  }
});

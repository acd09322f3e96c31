import { expect, test } from "vitest";
import { aloneMs, blameFor, clearedCounts, startedTogether, type WorkerEnd } from "./suspects.ts";

const KILLED = { wasStopping: false, taskCount: 3, lastBatch: ["t"] };

function losses(lost: number, count: number) {
  return Array.from({ length: count }, (_, n) => ({ id: `${lost}/${n}`, lost }));
}

test("suspects: what was lost once starts together with everything else", () => {
  const tasks = [...losses(0, 3), ...losses(1, 3), ...losses(0, 3)];
  expect(startedTogether(tasks, 10)).toBe(tasks);
});

test("suspects: they start one by one, and apart from others", () => {
  expect(startedTogether([...losses(0, 3), ...losses(2, 3)], 10)).toHaveLength(3);
  expect(startedTogether([...losses(2, 3), ...losses(0, 3)], 10)).toHaveLength(1);
});

test("suspects: of a thousand that were lost at once many start together, until they are lost again", () => {
  expect(startedTogether(losses(2, 63), 1_000)).toHaveLength(32);
  expect(startedTogether(losses(3, 63), 1_000)).toHaveLength(1);
  expect(startedTogether([...losses(2, 5), ...losses(3, 5)], 1_000)).toHaveLength(5);
});

test("suspects: the one that was started last starts before all others", () => {
  const accused = { lost: 3, accused: 1 };
  expect(startedTogether([...losses(0, 3), ...losses(3, 3), accused], 10)).toEqual([accused]);
});

test("suspects: whoever is alone fails the third time, the one that was last the fifth time", () => {
  const failsAfter = (id: string, end: WorkerEnd) => {
    let counts = { losses: 0, timesStartedLast: 0 };
    for (let lost = 1; ; lost += 1) {
      const { mustFail, ...next } = blameFor(id, counts, end);
      if (mustFail) return lost;
      counts = next;
    }
  };
  expect(failsAfter("t", { ...KILLED, taskCount: 1 })).toBe(3);
  expect(failsAfter("t", KILLED)).toBe(5);
  expect(failsAfter("beside", KILLED)).toBe(10);
  expect(failsAfter("t", { ...KILLED, taskCount: 1, beside: "tasks" })).toBe(5);
  expect(failsAfter("t", { ...KILLED, taskCount: 1, beside: "suspects" })).toBe(7);
  const alone = { ...KILLED, taskCount: 1 };
  expect(failsAfter("t", { ...alone, overtakenBy: "suspects" })).toBe(10);
  expect(failsAfter("t", { ...alone, overtakenBy: "tasks" })).toBe(5);
  const exited = { ...KILLED, hasExited: true };
  expect(failsAfter("t", { ...exited, taskCount: 1 })).toBe(11);
  expect(failsAfter("beside", exited)).toBe(11);
  expect(failsAfter("t", { ...exited, crash: { taskId: "t" } })).toBe(3);
});

test("suspects: a worker that was told to stop changes nothing", () => {
  const before = { losses: 9, timesStartedLast: 2 };
  const blame = blameFor("t", before, { ...KILLED, wasStopping: true });
  expect(blame).toEqual({ ...before, mustFail: false });
});

test("suspects: an error that nobody handled counts against the task from which it came", () => {
  const before = { losses: 2, timesStartedLast: 0 };
  const blame = (taskId?: string) =>
    blameFor("t", before, { ...KILLED, lastBatch: ["other"], crash: { taskId } });
  expect(blame("t")).toEqual({ losses: 3, timesStartedLast: 0, mustFail: true });
  expect([blame("other"), blame()]).toEqual(Array(2).fill({ ...before, mustFail: false }));
});

test("suspects: nothing waits longer than 160 s for one, and none that has ended an attempt is one", () => {
  expect([2, 3, 6, 9].map((lost) => aloneMs({ lost }))).toEqual([10_000, 20_000, 160_000, 160_000]);
  expect(clearedCounts({ lost: 4, spent: 1 })).toEqual({ lost: 1, spent: 4, accused: 0 });
  expect(clearedCounts({ lost: 1 })).toEqual({});
});

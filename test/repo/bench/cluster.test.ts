import { expect, test } from "vitest";
import { arrivalsOf, LOADS, type Load, PLAIN, rateOf } from "../../../bench/cluster/loads.ts";
import { insertTables, tablesOf } from "../../../bench/cluster/report.ts";
import { receivedBy } from "../../../bench/cluster/traffic.ts";

test("the busy load uses 70 % of the slots, with the same arrivals each time", () => {
  const busy = LOADS.find(({ name }) => name === "busy") as Load;
  const [workers, seconds] = [5, 20];
  const arrive = () => arrivalsOf(busy, rateOf(busy, workers) ?? 0, seconds);
  const usedMs = arrive().reduce((sum, { lastsMs }) => sum + lastsMs, 0);
  expect(usedMs / (workers * busy.concurrency * seconds * 1_000)).toBeCloseTo(0.7);
  expect(arrive()).toEqual(arrive());
});

test("traffic includes new connections, and excludes those of other processes", () => {
  const before = new Map([["old", { pid: 1, bytes: 100 }]]);
  const after = new Map([
    ["old", { pid: 1, bytes: 130 }],
    ["new", { pid: 1, bytes: 5 }],
    ["other", { pid: 2, bytes: 900 }],
  ]);
  expect(receivedBy([1], before, after)).toEqual([30, 5]);
});

test("a run replaces its own tables, and keeps the others", () => {
  let page = "<!-- cluster: begin -->\n\n<!-- cluster: end -->\nrest";
  for (const [title, queues] of [
    ["first", 1],
    ["second", 20],
    ["third", 1],
  ] as const) {
    const tables = tablesOf([{ title, load: PLAIN, queues, figures: { workers: 4 } }]);
    page = insertTables(page, tables, `The ${title} run.\n`);
  }
  expect(page).not.toContain("first");
  expect(page).toMatch(/one queue.*\| third \| 4 \|.*20 queues.*\| second \| 4 \|.*-->\nrest$/s);
});

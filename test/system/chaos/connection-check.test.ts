import { expect, test } from "vitest";
import { ConnectionCheck } from "../../../chaos/targets/connection-check.ts";

/** The findings for samples of a process's backends. Only `worker` has a bound, which is 2. */
function findingsOf(process: string, ...samples: number[][]): string[] {
  const check = new ConnectionCheck((name) => (name === "worker" ? 2 : undefined));
  for (const pids of samples) check.add(pids.map((pid) => ({ process, pid, activity: "idle" })));
  return check.row().findings.map(({ what }) => what);
}

test("connection check: it reports a process that was above its bound at any time", () => {
  expect(findingsOf("worker", [1, 2, 3], [1, 2, 3], [1])).toEqual([
    "it held 3 connections, and its bound is 2: 3 idle",
  ]);
});

test("connection check: a backend that is exiting does not count beside its successor", () => {
  expect(findingsOf("worker", [1, 2], [1, 2, 3], [2, 3])).toEqual([]);
});

test("connection check: it fails if no connection has the name of a process", () => {
  expect(findingsOf("etask", [1], [1])).toEqual(["no process was seen"]);
});

import assert from "node:assert/strict";
import { test } from "vitest";
import { AttemptCheck } from "../../../sim/oracle/attempt-check.ts";
import { Oracle } from "../../../sim/oracle/oracle.ts";
import { Ledger } from "../../../sim/world/ledger.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";

const KEY = "task/t1#progress";
const REPORT = { percent: 0, silent: 1, attempt: 1, at: 5 };
const WITH_LATE_RESULT = { ...REPORT, late: { agent: "node0", result: "formatted" } };

/** The revisions, from 1, at which these progress records of an ended task break I5. */
function refusedAmong(...records: object[]): number[] {
  const oracle = new Oracle(new Ledger());
  for (const [index, record] of records.entries()) {
    const revision = index + 1;
    const change = { key: KEY, modRevision: revision };
    const entry = { ...change, value: encodeRecord(record), createRevision: 1, version: revision };
    const events = [{ ...change, type: "put" as const, entry }];
    oracle.step({ revision, events }, 0, 1e9);
  }
  return oracle.findings.filter(({ invariant }) => invariant === "I5").map((it) => it.revision);
}

test("a retry that takes a late result writes no report", () => {
  assert.deepEqual(refusedAmong(WITH_LATE_RESULT, REPORT), []);
});

test("a retry that takes a late result must not change the report beside it", () => {
  assert.deepEqual(refusedAmong(WITH_LATE_RESULT, { ...REPORT, percent: 50 }), [2]);
});

test("a report after the late result was taken is refused, even an equal one", () => {
  assert.deepEqual(refusedAmong(WITH_LATE_RESULT, REPORT, REPORT), [3]);
});

test.each([
  ["start start", 1],
  ["start left start", 0],
  ["start left start start", 1],
  ["start left left start start", 1],
  // A storm reports the starts last.
  ["left start start", 0],
  ["left start start start", 1],
])("an attempt that was left at a node is continued once: %s", (story, findings) => {
  const check = new AttemptCheck(undefined as never, new Ledger());
  const next = { state: "running", attempt: 1, worker: "w", takenAt: 0 };
  const write = (revision: number, step = {}) =>
    check.step({ revision, events: [] }, [{ id: "t1", next, task: {}, ...step } as never]);
  write(1);
  for (const [index, event] of story.split(" ").entries()) {
    if (event === "left") write(index + 2, { before: next, isAtNode: true });
    else check.started({ id: "t1", fence: 1, attempt: 1 } as never);
  }
  assert.equal(check.findings.length, findings);
});

const RESULT = { fence: 1, attempt: 1 };

test.each([
  ["the last start", [undefined, RESULT], []],
  ["an earlier start", [RESULT, undefined], ["I6"]],
  ["no start", [undefined, { ...RESULT, other: true }], ["I6"]],
])("a continued attempt stores the result of %s", (_, returned, findings) => {
  const ledger = new Ledger();
  for (const result of returned) {
    ledger.begin({ id: "t1", ...RESULT } as never).result = JSON.stringify(result);
  }
  const check = new AttemptCheck(undefined as never, ledger);
  const running = { state: "running", attempt: 1, worker: "w", takenAt: 0 };
  const steps = [
    { next: running },
    { before: running, next: running, isAtNode: true },
    { before: running, next: { state: "succeeded", attempt: 1, result: RESULT } },
  ];
  for (const [index, step] of steps.entries()) {
    check.step({ revision: index + 1, events: [] }, [{ id: "t1", task: {}, ...step } as never]);
  }
  const broken = check.findings.map(({ invariant }) => invariant);
  assert.deepEqual(broken, findings);
});

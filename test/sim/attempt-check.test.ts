import assert from "node:assert/strict";
import { test } from "vitest";
import { Oracle } from "../../sim/oracle/oracle.ts";
import { Ledger } from "../../sim/world/ledger.ts";
import { encodeRecord } from "../../src/task/records/records.ts";

const KEY = "task/t1#progress";
const REPORT = { percent: 0, silent: 1, attempt: 1, at: 5 };
const WITH_LATE_RESULT = { ...REPORT, late: { agent: "node0", result: "formatted" } };

/** The revisions, from 1, at which these progress records of an ended task break I5. */
function refusedAmong(...records: object[]): number[] {
  const oracle = new Oracle(new Ledger(), { ordered: false });
  for (const [index, record] of records.entries()) {
    const revision = index + 1;
    const change = { key: KEY, modRevision: revision };
    const entry = { ...change, value: encodeRecord(record), createRevision: 1, version: revision };
    const events = [{ ...change, type: "put" as const, entry }];
    oracle.step({ revision, events }, { at: 0, late: false }, 1e9);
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

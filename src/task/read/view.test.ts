import { expect, test } from "vitest";
import type { ProgressRecord, SpecRecord } from "../records/records.ts";
import type { TaskState } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";
import { viewOf } from "./view.ts";

const spec: SpecRecord = {
  id: "disk/1",
  name: "disk.format",
  queue: "default",
  priority: 5,
  createdAt: 1,
  sequence: "01ARZ3NDEKTSV4RRFFQ69G5FAV",
};
const reported: ProgressRecord = { percent: 40, detail: { step: "copy" }, attempt: 1, at: 7 };

function progressOf(state: TaskState, progress?: ProgressRecord) {
  const record = { state, attempt: 1, worker: "w", takenAt: 5, at: 9 } as StateRecord;
  return viewOf({ spec, state: record, progress, revision: 1 }).progress;
}

test("view: a task that succeeded is at 100 %, with the detail that was reported last", () => {
  const end = new Date(9);
  expect(progressOf("succeeded", reported)).toEqual({
    percent: 100,
    detail: { step: "copy" },
    at: end,
  });
  expect(progressOf("succeeded")).toEqual({ percent: 100, detail: undefined, at: end });
});

test.each(["pending", "running", "failed", "cancelled"] as const)(
  "view: a task that is %s is where it was reported to be",
  (state) => {
    const { percent, detail } = reported;
    expect(progressOf(state, reported)).toEqual({ percent, detail, at: new Date(7) });
    expect(progressOf(state)).toBeUndefined();
  },
);

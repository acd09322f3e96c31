import { expect, test } from "vitest";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { allowanceOf } from "./too-long.ts";

test.each([
  [{ snoozed: 9 }, undefined],
  [{ snoozed: 10 }, "put-off"],
  [{ snoozed: 10, slept: 1 }, undefined],
  [{ snoozed: 10, refused: 20 }, "put-off"],
  [{ refused: 20 }, undefined],
])("too long: only the handler's own snoozes make a task put off: %o", (counts, code) => {
  const spec = { id: "a", name: "a", createdAt: 0 };
  const state = { state: "scheduled", attempt: 0, at: 1, dueAt: 2, ...counts };
  expect(allowanceOf({ spec, state } as StoredTask, new Map())?.code).toBe(code);
});

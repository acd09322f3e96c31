import { expect, test } from "vitest";
import { openMemoryStore } from "../../../src/store/memory/index.ts";
import { dismissLoss, recordLoss } from "../../../src/task/processes/loss-record.ts";

test("of two concurrent dismissals, only one reports a change", async () => {
  await using store = await openMemoryStore();
  await recordLoss(store, { at: 2, resumedAfter: 1 });
  const changed = await Promise.all([dismissLoss(store), dismissLoss(store)]);
  expect(changed.toSorted()).toEqual([false, true]);
});

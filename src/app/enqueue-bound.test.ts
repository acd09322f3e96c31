import { expect, test } from "vitest";
import { WAITING_PARTS_MAX } from "../store/group-commit-store.ts";
import { enqueuesMax } from "./enqueue-bound.ts";

test("enqueue bound: a heap of 2 GiB allows all that the group commit does, and any heap 1,000", () => {
  expect(enqueuesMax(2 * 1_024 ** 3)).toBeGreaterThan(WAITING_PARTS_MAX);
  expect(enqueuesMax(64 * 1_024 ** 2)).toBe(1_000);
});

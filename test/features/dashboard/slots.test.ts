import { expect, test } from "vitest";
import { slotsInUse } from "../../../src/dashboard/slots.ts";

test("slots: an outdated count of waiting workflows keeps the number within the slots", () => {
  expect(slotsInUse({ running: 7, awake: 3, concurrency: 6 })).toBe(4);
  expect(slotsInUse({ running: 7, concurrency: 6 })).toBe(6);
  expect(slotsInUse({ running: 1, awake: 3, concurrency: 6 })).toBe(0);
});

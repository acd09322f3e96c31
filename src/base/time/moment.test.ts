import { expect, test } from "vitest";
import { momentMs } from "./moment.ts";

const NOW = Date.UTC(2030, 0, 31, 9);

test.each([
  ["2026-12-25", Date.UTC(2026, 11, 25)],
  ["2026-12-25 09:00Z", Date.UTC(2026, 11, 25, 9)],
  ["1h30m", NOW - 5_400_000],
  ["3m 20s ago", NOW - 200_000],
  [250, NOW - 250],
])("moment: %j is a time in the past", (given, ms) => {
  expect(momentMs("since", given, NOW)).toBe(ms);
});

test.each([
  ["2026-02-30", "since is not a valid calendar date"],
  ["2026-12-25 09:00", "Add a zone"],
  ["01/02/2026", "since must be a duration before now"],
  ["", "since must be a duration before now"],
])("moment: %j is refused with the reason", (given, reason) => {
  expect(() => momentMs("since", given, NOW)).toThrow(reason);
});

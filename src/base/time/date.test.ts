import { expect, test } from "vitest";
import { instantMs } from "./date.ts";

test("date: an instant is read in its own zone", () => {
  expect(instantMs("at", "2030-01-31T09:00:00+01:00")).toBe(Date.UTC(2030, 0, 31, 8));
  expect(instantMs("at", "2032-02-29T23:30Z")).toBe(Date.UTC(2032, 1, 29, 23, 30));
  expect(instantMs("at", "2030-12-31T24:00Z")).toBe(Date.UTC(2031, 0, 1));
});

test.each(["2030-02-31T09:00Z", "2030-02-29T00:00+14:00", "2030-04-31T09:00:00.5-01:00"])(
  "date: %s is on a day that does not exist, and is refused",
  (text) => {
    expect(() => instantMs("at", text)).toThrow(`at is not a valid calendar date; got "${text}"`);
  },
);

test.each([
  "2030-01-31 09:00:00Z",
  " 2030-01-31 9:00 UTC ",
  "2030-01-31t09:00:00z",
  "2030-01-31 10:00:00+01",
  "2030-01-31 04:00:00 -0500",
  "2030-01-31T14:30:00,000000000+05:30",
])("date: %j is nine o'clock in UTC", (text) => {
  expect(instantMs("at", text)).toBe(Date.UTC(2030, 0, 31, 9));
});

test.each([
  ["2030-01-31", 'Add a time and a zone, as in "2030-01-31T00:00Z".'],
  ["2030-01-31 09:00", "Add a zone"],
  ["2030-01-31 09:00 CST", "with a time zone"],
  ["2030-01-31 09:00 PM", "with a time zone"],
  ["2030-01-31 25:00Z", "ISO 8601"],
  ["01/02/2030 09:00Z", "ISO 8601"],
])("date: %j is no single instant, and is refused", (text, advice) => {
  expect(() => instantMs("at", text)).toThrow(advice);
});

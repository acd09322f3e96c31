import { expect, test } from "vitest";
import { wholeNumber } from "./whole-number.ts";

test.each(["10000", " 10000 ", "10,000", "10 000", "10\u202f000", "10_000", "10'000"])(
  "wholeNumber: %j is ten thousand",
  (text) => {
    expect(wholeNumber("count", text)).toBe(10_000);
  },
);

test.each(["", "1.5", "1,5", "10,00", "0,500", "1,000 000", "-1", "1e3", "0x10", "9".repeat(16)])(
  "wholeNumber: %j is refused, by name",
  (text) => {
    expect(() => wholeNumber("count", text)).toThrow(/^count must be a whole number; got /);
  },
);

test("wholeNumber: 10.000 is neither ten nor ten thousand", () => {
  expect(() => wholeNumber("count", "10.000")).toThrow("ambiguous here: did you mean 10000?");
});

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeAnswer } from "./json.ts";
import { replaceLargeNumbers } from "./large-numbers.ts";

test("large numbers: in an answer they become text, digit by digit, and all else is unchanged", async () => {
  const large = fc.bigInt({ min: 2n ** 53n, max: 2n ** 70n }).map((value) => String(value));
  const held = fc
    .double({ noNaN: true, noDefaultInfinity: true })
    .filter((value) => !Number.isInteger(value) || Number.isSafeInteger(value));
  const small = fc.oneof(fc.string(), held, fc.integer());
  const part = fc.oneof(
    fc.tuple(large, fc.boolean()).map(([digits, negative]) => {
      const written = negative ? `-${digits}` : digits;
      return { written, read: written as unknown };
    }),
    // Including text that looks like such a number.
    fc.oneof(small, large).map((value) => ({ written: JSON.stringify(value), read: value })),
  );
  await fc.assert(
    fc.property(fc.array(part), fc.string(), (parts, key) => {
      const json = `{${JSON.stringify(`x${key}`)}: [${parts.map(({ written }) => written).join(" , ")}]}`;
      const read = parts.map(({ read }) => (Object.is(read, -0) ? 0 : read));
      const expected = { [`x${key}`]: read.map((value) => (value === 0 ? 0 : value)) };
      const answer = decodeAnswer(Buffer.from(json)) as Record<string, unknown[]>;
      for (const [name, list] of Object.entries(answer)) {
        answer[name] = list.map((value) => (value === 0 ? 0 : value));
      }
      expect(answer).toEqual(expected);
    }),
  );
});

test.each([
  ["9007199254740991", []],
  ["-9007199254740992", ["-9007199254740992"]],
  ["1e400", ["1e400"]],
  ["1e300", []],
  [
    "8.20982911946154508e17, -9007199254740993.0",
    ["8.20982911946154508e17", "-9007199254740993.0"],
  ],
  ["1.5e18, 8.209829119461545E17", []],
  ["0.12345678901234567890", []],
  ['"\\\\", 3544790567247868102', ["3544790567247868102"]],
  ['"\\"3544790567247868102"', []],
])("large numbers: of %s JavaScript cannot hold %j", (json, expected) => {
  const found: string[] = [];
  replaceLargeNumbers(`[${json}]`, (digits) => {
    found.push(digits);
    return digits;
  });
  expect(found).toEqual(expected);
});

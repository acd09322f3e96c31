import { expect, test } from "vitest";
import { printedResult } from "./printed-result.ts";

const read = (stdout: string, cut = 0) =>
  printedResult({ exitCode: 0, stdout, stderr: "", cutBytes: { stdout: cut, stderr: 0 } });

test.each([
  ["\n", undefined],
  ["42", 42],
  ['{"tool":1}\n50%\r{"a":1}\r\n\n', { a: 1 }],
  ['[1/2] noise\n[\n  {\n    "a": 1\n  }\n]\n', [{ a: 1 }]],
  ["noise\nsdb is formatted\n", "sdb is formatted"],
  ["[ OK ]\n", "[ OK ]"],
  ['{"wwn":5764607523034234881}', { wwn: "5764607523034234881" }],
])("printed result: %j gives %j", (stdout, result) => {
  expect(read(stdout)).toEqual(result);
});

test.each(["{'a': 1}", "['a']", "[1, None]", '{"a": NaN}', 'done{"a":1}', '{\n "a": 1,\n}'])(
  "printed result: %j is invalid",
  (stdout) => {
    expect(() => read(stdout)).toThrow("invalid JSON");
  },
);

test("printed result: earlier output may be dropped, but no part of the result", () => {
  expect(read("ise\n12\n", 2)).toBe(12);
  expect(() => read("12\n", 2)).toThrow("longer than outputBytesMax");
  expect(() => read("1,\n  2\n]\n", 2)).toThrow("longer than outputBytesMax");
});

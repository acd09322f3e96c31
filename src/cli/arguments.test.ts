import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { readEach } from "./arguments.ts";

const read = (text: string) => readEach("-", Readable.from([text]));

test.each([
  ['\ufeff\r\n[\r\n  { "n": 1 },\r\n  2\r\n]\r\n', [{ n: 1 }, 2]],
  ['[{"n":1}, \n {"n":2}]', [{ n: 1 }, { n: 2 }]],
  ["[]", []],
  ["[[1,2]]", [[1, 2]]],
  ["[1]\n[2]", [[1], [2]]],
  ['"a,b"\n"c,d"', ["a,b", "c,d"]],
])("--each reads %j", async (text, values) => {
  expect((await read(text)).inputs.map(({ value }) => value)).toEqual(values);
});

test.each([
  ["id,name\n1,a", "looks like CSV"],
  ['Export\n\n"id";"name"\n1;"a"', "looks like CSV"],
  ["1\t2", "looks like CSV"],
  ["{a:1,b:2}", "Line 1 of the --each input must be JSON"],
  ["[\n1,\n]", "line 2, column 2: trailing comma"],
  ["[\n12345678901234567891]", "lose precision at line 2"],
])("--each refuses %j", async (text, message) => {
  await expect(read(text)).rejects.toThrow(message);
});

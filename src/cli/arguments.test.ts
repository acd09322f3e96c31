import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { readEach, readInput } from "./arguments.ts";

const read = (text: string) => readEach("-", Readable.from([text]));

test.each([
  ['\ufeff\r\n[\r\n  { "n": 1 },\r\n  2\r\n]\r\n', [{ n: 1 }, 2]],
  ['[{"n":1}, \n {"n":2}]', [{ n: 1 }, { n: 2 }]],
  ["[]", []],
  ['{\n  "a": [\n    {}\n  ]\n}\n\n{\n  "a": "}"\n}\n3', [{ a: [{}] }, { a: "}" }, 3]],
  ['\ufeff{"a":1}\r\n\ufeff{"a":"\ufeff"}', [{ a: 1 }, { a: "\ufeff" }]],
  ["[[1,2]]", [[1, 2]]],
  ["[1]\n[2]", [[1], [2]]],
  ['"a,b"\n"c,d"', ["a,b", "c,d"]],
])("--each reads %j", async (text, values) => {
  expect((await read(text)).inputs.map(({ value }) => value)).toEqual(values);
});

test.each([
  ["id,name\n1,a", "looks like CSV"],
  ['Export\n\n"id";"name"\n1;"a"', "looks like CSV"],
  ['{}\n{\n  "a": 1,\n}', "line 3, column 9: trailing comma"],
  ['{"a":1\n\n{"a":2}', "line 1, column 7: a closing } is missing"],
  ["{}\ufeff{}", "line 1, column 3: remove U+FEFF, a byte-order mark"],
  ['{"a":\u00a01}', "line 1, column 6: remove U+00A0, a no-break space"],
  ["1\t2", "looks like CSV"],
  ["{a:1,b:2}", "Line 1 of the --each input must be JSON"],
  ["[\n1,\n]", "line 2, column 2: trailing comma"],
  ["[\n12345678901234567891]", "lose precision at line 2"],
])("--each refuses %j", async (text, message) => {
  await expect(read(text)).rejects.toThrow(message);
});

test.each([
  ["'{a:1}'", "kept the single quotes"],
  ["{a:1}", "may have removed them"],
])(
  "JSON that a shell of Windows has turned into %s is better read from a file",
  async (text, why) => {
    const reading = readInput(text, Readable.from([]), "--result");
    await expect(reading).rejects.toThrow(why);
    await expect(reading).rejects.toThrow('Use --result "@FILE"');
  },
);

import { expect, test } from "vitest";
import { decodeText } from "../base/text/decode-text.ts";
import { parseJson } from "./json-text.ts";

const read = (bytes: Uint8Array) => decodeText("x.json", bytes);

test("text: UTF-8 and UTF-16 are read, with and without a byte-order mark", () => {
  const text = '{"name":"Größe 5 µm"}';
  const little = Buffer.from(text, "utf16le");
  const all = [Buffer.from(text), little, Buffer.from(little).swap16()];
  const marked = [`\ufeff${text}`].flatMap((each) => {
    const utf16 = Buffer.from(each, "utf16le");
    return [Buffer.from(each), utf16, Buffer.from(utf16).swap16()];
  });
  expect([...all, ...marked].map(read)).toEqual(Array(6).fill(text));
  expect(read(Buffer.from(""))).toBe("");
});

test("text: another encoding is refused, and never read with \ufffd in it", () => {
  const latin1 = Buffer.from('{\n  "a": "é"\n}', "latin1");
  const message = "x.json is not valid UTF-8. Save it as UTF-8.";
  expect(() => read(latin1)).toThrow(expect.objectContaining({ code: "INVALID_OPTIONS", message }));
  expect(read(Buffer.from('"\ufffd"'))).toBe('"\ufffd"');
});

test.each([
  ['{\n  "a": 1,\n}', "line 2, column 9: trailing comma"],
  ["[1, 2, ]", "line 1, column 6: trailing comma"],
  ['{\n  // why\n  "a": 1\n}', "line 2, column 3: comments are not allowed"],
  ['{"a": 1 /* one */}', "line 1, column 9: comments are not allowed"],
  ['{\n  "a": "b\n}', "line 2, column 8: unterminated string; write a line break in it as \\n"],
  [
    '{\n  "a: 1,\n  "b": 2\n}',
    "line 2, column 3: unterminated string; write a line break in it as \\n",
  ],
  ['{"a": True}', 'line 1, column 7: "True" is not JSON; write true, false or null'],
  ["{a: 1}", 'line 1, column 2: "a" is not JSON; property names and strings need double quotes'],
  [
    "{'a': 1}",
    "line 1, column 2: \"'a'\" is not JSON; property names and strings need double quotes",
  ],
  ['{"a": 1\n "b": 2}', "line 2, column 2: a comma is missing"],
  ['{"a" 1}', "line 1, column 6: a colon is missing"],
  ['{"a": [1', "line 1, column 9: a closing ] is missing"],
  ['{"a": 1}}', "line 1, column 9: unexpected text after the value"],
  [
    String.raw`{"a": "C:\data"}`,
    String.raw`line 1, column 7: a backslash in a string must be escaped as \\`,
  ],
  ['{"a": 1', "line 1, column 8: a closing } is missing"],
  ["{1: 2}", "line 1, column 2: expected a property name in double quotes"],
  ['{"a": }', "line 1, column 7: a value is missing"],
  ['{"a": 1.}', "line 1, column 7: a digit is missing"],
  ['{"zip": 01234}', "line 1, column 9: a number cannot have a leading zero"],
  [String.raw`"\u12"`, String.raw`line 1, column 1: \u needs four hex digits`],
  ['"a\tb"', "line 1, column 1: a control character in a string must be escaped"],
  ["[1] /* why", "line 1, column 5: comments are not allowed"],
  ["[\u200b1]", "line 1, column 2: remove U+200B, an invisible character"],
  ["", "line 1, column 1: a value is missing"],
])("JSON: %j is refused with the place and the cause", (text, says) => {
  expect(() => parseJson("x.json", text)).toThrow(
    expect.objectContaining({
      code: "INVALID_OPTIONS",
      message: expect.stringContaining(`x.json must be JSON; ${says}`),
    }),
  );
});

test("JSON: a large number that comes out as it was typed is one", () => {
  const values = [2 ** 60, 1e20, -(2 ** 64)];
  expect(parseJson("--input", JSON.stringify(values))).toEqual(values);
});

test("JSON: a number that would be rounded is refused with its position, and what to write", () => {
  const text = '{\n  "text": "3544790567247868102",\n  "account": 3544790567247868102\n}';
  expect(() => parseJson("--input", text)).toThrow(
    "--input has a number that would lose precision at line 3, column 14: JavaScript cannot " +
      'represent 3544790567247868102 exactly. Pass it as a string: "3544790567247868102".',
  );
});

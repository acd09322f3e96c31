import { expect, test } from "vitest";
import { decodeJson, encodeJson } from "./json.ts";

const bytes = (text: string) => Buffer.from(text);
const malformed = expect.objectContaining({ code: "RECORD_MALFORMED" });

test("json: the replacement character is text like any other", () => {
  const text = "caf\ufffd";
  expect(decodeJson(encodeJson({ text }))).toEqual({ text });
});

test("json: an extremely nested record is either read or refused, and breaks nothing", () => {
  const deep = `${"[".repeat(200_000)}"\\u005f"${"]".repeat(200_000)}`;
  expect(Array.isArray(decodeJson(bytes(deep)))).toBe(true);
});

test.each([
  ["bad UTF-8", Buffer.from([0x22, 0xff, 0x22])],
  ["bad JSON", bytes("{")],
  ["nothing", bytes("")],
  ["a __proto__ member", bytes('{"a": [{"__proto__": {"admin": true}}]}')],
  ["an escaped __proto__ member", bytes('{"\\u005f_proto__": 1}')],
  ["a __proto__ member with an escaped letter", bytes('{"__pr\\u006fto__": 1}')],
])("json: a record with %s is malformed", (_what, record) => {
  expect(() => decodeJson(record)).toThrow(malformed);
});

test("json: a record may lie anywhere in a larger buffer", () => {
  const whole = bytes('xx{"a":1}yy');
  expect(decodeJson(new Uint8Array(whole.buffer, whole.byteOffset + 2, 7))).toEqual({ a: 1 });
});

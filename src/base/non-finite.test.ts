import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseMarked, stringifyMarked } from "./non-finite.ts";
import { digestOf } from "./values/digest.ts";
import { decodeAnswer, decodeForeignJson, decodeJson } from "./values/json.ts";

const NUMBERS = [Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, Number.NaN];
/** Texts that look like a mark or a stand-in. */
const TEXTS = ["null\t", "null\\t", "/NaN", "\\/NaN", '"\\/NaN"', '"/Infinity"', "NaN", "\\"];

const { value: values } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(...NUMBERS, ...TEXTS, null, 1, Number.MAX_VALUE),
    fc.array(tie("value")),
    fc.dictionary(fc.constantFrom(...TEXTS), tie("value"), { noNullPrototype: true }),
  ),
}));

test("non-finite numbers: they come back, and any other parser reads null", async () => {
  await fc.assert(
    fc.asyncProperty(values, async (value) => {
      const text = stringifyMarked(value);
      expect(parseMarked(text)).toStrictEqual(value);
      expect(text.replaceAll("\t", "")).toBe(JSON.stringify(value));
      expect(JSON.parse(text)).toEqual(JSON.parse(JSON.stringify(value)));
    }),
  );
});

test("non-finite numbers: the stored form is fixed", () => {
  expect(stringifyMarked([...NUMBERS, null])).toBe("[null\t,null\t\t,null\t\t\t,null]");
  expect(stringifyMarked({ toJSON: () => Number.NaN })).toBe("null\t\t\t");
});

test("non-finite numbers: a tab in the JSON of another program is no mark", () => {
  const bytes = Buffer.from('{"quota": null\t}');
  expect(decodeJson(bytes)).toEqual({ quota: Number.POSITIVE_INFINITY });
  expect(decodeAnswer(bytes)).toEqual({ quota: null });
  expect(decodeForeignJson(bytes)).toEqual({ quota: null });
});

test("non-finite numbers: a digest is that of null", () => {
  expect(digestOf(NUMBERS)).toBe(digestOf([null, null, null]));
});

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { keyText, storedKey } from "./key-text.ts";
import { isId } from "./names.ts";

test("keys: what an id may look like is stored as it is", () => {
  for (const key of ["42", "acme/eu:7", "Anna.Smith@example.com", "text:", "text:hello:7"]) {
    expect(storedKey("key", key)).toBe(key);
    expect(keyText(key)).toBe(key);
  }
});

test("keys: whatever text is given, it is stored as an id and shown as it was", async () => {
  const texts = fc.oneof(
    fc.string({ minLength: 1, maxLength: 60 }),
    fc.string({ unit: "grapheme", minLength: 1, maxLength: 30 }),
    fc.constantFrom("anna+shop@example.com", "Jörg Müller", "東京支店", "text:aGk", "a/", "- "),
  );
  await fc.assert(
    fc.property(texts, (text) => {
      const stored = storedKey("key", text);
      expect(isId(stored)).toBe(true);
      expect(keyText(stored)).toBe(text);
      expect(storedKey("key", keyText(stored))).toBe(stored);
    }),
  );
});

test.each([128, 200])("keys: a long one fits into %i characters and stays itself", (lengthMax) => {
  const url = `https://shop.example.com/items?${"colour=blue&".repeat(60)}`;
  const stored = [`${url}page=1`, `${url}page=2`].map((text) => storedKey("key", text, lengthMax));
  expect(stored[0]).not.toBe(stored[1]);
  for (const each of stored) {
    expect(isId(each)).toBe(true);
    expect(each.length).toBeLessThanOrEqual(lengthMax);
    expect(keyText(each)).toMatch(/^https:\/\/shop\.example\.com\/items\?colour.*…#[\w-]{22}$/);
    // Copied from a list it is the same key.
    expect(storedKey("key", keyText(each), lengthMax)).toBe(each);
  }
  const flags = storedKey("key", "🇨🇭".repeat(99), lengthMax);
  expect(keyText(flags)).not.toContain("\ufffd");
});

test("keys: what is no text, or too long, is refused", () => {
  const refused = "must be a string of 1 to 2000 characters; got";
  for (const given of ["", null, {}, "x".repeat(2_001)]) {
    expect(() => storedKey("limit.key", given)).toThrow(`limit.key ${refused}`);
  }
  expect(() => storedKey("unique", 7)).toThrow(
    `unique ${refused} 7. Convert the number to a string.`,
  );
});

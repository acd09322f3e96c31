import * as fc from "fast-check";
import { expect, test } from "vitest";
import { TailBuffer } from "./tail-buffer.ts";

test("tail: it keeps the end of everything pushed, and counts the dropped bytes", async () => {
  const pieces = fc.array(fc.string({ unit: "binary-ascii", maxLength: 20 }), { maxLength: 300 });
  await fc.assert(
    fc.property(pieces, fc.integer({ min: 1, max: 50 }), (texts, bytesMax) => {
      const tail = new TailBuffer(bytesMax);
      for (const text of texts) tail.push(Buffer.from(text));
      const whole = texts.join("");
      expect(tail.text()).toBe(whole.slice(-bytesMax));
      expect(tail.cutBytes).toBe(Math.max(0, whole.length - bytesMax));
    }),
  );
});

test("tail: a character that was cut in two is dropped", () => {
  const tail = new TailBuffer(5);
  tail.push(Buffer.from("a😀bcd"));
  expect(tail.text()).toBe("bcd");
});

test("tail: invalid bytes are replaced", () => {
  const tail = new TailBuffer(3);
  tail.push(Buffer.from([0x80, 0x80, 0x80, 0x80, 0x80]));
  expect(tail.text()).toBe("\ufffd\ufffd\ufffd");
});

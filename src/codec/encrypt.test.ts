import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encrypt } from "./encrypt.ts";

const [OLD, NEW] = ["a", "b"].map((fill) => Buffer.alloc(32, fill).toString("base64"));
const TASK = { name: "mail", tags: ["tenant:acme"] };
const PLAIN = Buffer.from('"secret"');
const encoded = (plain: Uint8Array = PLAIN) =>
  encrypt({ keys: [OLD] }).encode(plain, TASK) as Buffer;

test("encrypt: any bytes come back, also after a rotation", async () => {
  const rotated = encrypt({ keys: [NEW, OLD] });
  await fc.assert(
    fc.property(fc.uint8Array(), (plain) => {
      expect(rotated.decode(encoded(plain), TASK)).toEqual(Buffer.from(plain));
    }),
  );
});

test("encrypt: equal values never look alike", () => {
  const texts = Array.from({ length: 1_000 }, () => encoded().toString("hex"));
  expect(new Set(texts).size).toBe(1_000);
});

test("encrypt: no changed byte, cut or other task goes unnoticed", () => {
  const { decode } = encrypt({ keys: [OLD] });
  const whole = encoded();
  for (const [at, byte] of whole.entries()) {
    const isKeyId = at >= 1 && at <= 6;
    expect(() => decode(whole.with(at, byte ^ 1), TASK)).toThrow(
      isKeyId ? /lacks the key/ : /tampered/,
    );
    expect(() => decode(whole.subarray(0, at), TASK)).toThrow(/tampered/);
  }
  expect(() => decode(whole, { ...TASK, tags: ["tenant:other"] })).toThrow(/tampered/);
});

test.each([
  [["c2hvcnQ="], /keys\[0\] must be 32 bytes in base64; got 5 bytes/],
  [[OLD, undefined], /keys\[1\].*environment variable/],
  [["ab".repeat(32)], /got 48 bytes/],
  [["correct horse battery staple"], /not base64/],
  [[], /got 0 keys/],
  [OLD, /must be a list/],
])("encrypt: wrong keys are refused, and never quoted (%#)", (keys, message) => {
  const create = () => encrypt({ keys } as never);
  expect(create).toThrow(message);
  expect(create).not.toThrow(/YWFh|c2hvcnQ|abab|horse/);
});

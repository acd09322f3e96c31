import * as fc from "fast-check";
import { expect, test } from "vitest";
import { keyAbsent, keyPresent, type Part, put, type Write } from "../part.ts";
import { type PackedKey, packParts, type UnpackedPart, unpackParts } from "./packing.ts";
import { textOf } from "./tables.ts";

const key = fc.stringMatching(/^[!-~]{1,20}$/);
const revision = fc.maxSafeNat();
const guard = fc.oneof(
  fc.record({ key, is: fc.constantFrom("absent" as const, "present" as const) }),
  fc.record({ key, is: fc.constant("unchanged" as const), modRevision: revision }),
  fc.record({ key, is: fc.constant("created" as const), createRevision: revision }),
);
const value = fc.uint8Array({ maxLength: 50 });
const write = fc.oneof(
  fc.record({ op: fc.constant("delete" as const), key }),
  fc.record({ op: fc.constant("put" as const), key, value }),
  fc.record({ op: fc.constant("put" as const), key, value, lease: key }),
);
const part = fc.record({
  guards: fc.array(guard, { maxLength: 4 }),
  writes: fc.array(write, { maxLength: 4 }),
  otherwise: fc.array(key, { maxLength: 3 }),
});

/** The unpacked part with its keys as text, in the form of the original. */
function asPart({ guards, writes, otherwise }: UnpackedPart): Part {
  return {
    guards: guards.map((guard) => ({ ...guard, key: textOf(guard.key) })),
    writes: writes.map((write: Write<PackedKey>): Write => {
      const key = textOf(write.key);
      return write.op === "delete"
        ? { ...write, key }
        : { ...write, key, value: new Uint8Array(write.value) };
    }),
    otherwise: otherwise.map(textOf),
  };
}

test("packing: parts survive being cloned", async () => {
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 6 }), (parts) => {
      const packed = packParts(parts);
      const clone = structuredClone(packed, { transfer: [packed.bytes.buffer] });
      expect(unpackParts(clone).map(asPart)).toEqual(parts);
    }),
  );
});

test("packing: a commit larger than any before it survives", () => {
  const value = new Uint8Array(1_000_000).fill(7);
  const parts = [
    { guards: [], writes: [put("a", value), put("b", value)], otherwise: ["a".repeat(1_024)] },
  ];
  // Values are compared separately: `toEqual` takes seconds for a million bytes.
  const compared = (part: Part) => ({
    ...part,
    writes: part.writes.map((write) =>
      write.op === "put" ? { ...write, value: Buffer.compare(write.value, value) } : write,
    ),
  });
  expect(unpackParts(packParts(parts)).map(asPart).map(compared)).toEqual(parts.map(compared));
});

test("packing: a key that is named again is the same object, so that it is read once", () => {
  const parts = [
    { guards: [keyAbsent("a")], writes: [put("a", new Uint8Array(1))], otherwise: ["b"] },
    { guards: [keyPresent("b")], writes: [put("c", new Uint8Array(1))] },
  ];
  const [first, second] = unpackParts(packParts(parts));
  expect(first?.writes[0]?.key).toBe(first?.guards[0]?.key);
  expect(second?.guards[0]?.key).toBe(first?.otherwise[0]);
});

import { expect, test } from "vitest";
import { idempotencyKeyOf, type KeySource } from "./idempotency-key.ts";

const sequence = "01JABCDEFGHJKMNPQRSTVWXYZ0";
const plain: KeySource = { id: sequence, createdAt: 1_700_000_000_000 };
const retried: KeySource = {
  id: "order-1",
  createdAt: 1_700_000_000_000,
  sequence,
  input: { b: [1, null], a: "ä" },
  round: 3,
  newInputs: 2,
};
const keyOf = (spec: KeySource) => idempotencyKeyOf(spec, { is: "task" });

// These values were computed by 0.4.0.
test.each([
  [plain, "pay", "0b70b5cc-f150-8dc8-87e2-fc4a9967599d", "55396cc699c5464c11f453f4cc1197a4"],
  [retried, "_3-2_pay", "b109241a-5df5-80a0-8573-85753504a7da", "38fa2fc69b2ff39ad1c8c7fe281c8a07"],
])("idempotency keys: steps and rows have those of 0.4.0 (%#)", (spec, step, ofStep, ofRow) => {
  expect(idempotencyKeyOf(spec, { is: "function", step })).toBe(ofStep);
  expect(idempotencyKeyOf(spec, { is: "row", step, store: "store" })).toBe(ofRow);
});

test("idempotency keys: that of a task is the same in every release", () => {
  const item = idempotencyKeyOf({ ...plain, input: [1, 2] }, { is: "item", index: 1 });
  expect([keyOf(plain), keyOf(retried), item]).toMatchInlineSnapshot(`
    [
      "1f14849c-5f5c-8ecc-8d8b-6d349afa2e29",
      "fae6d503-5f09-86a1-80bd-8b7a790adea4",
      "61bc21b2-ae1a-8175-8cd6-4ced9ed6cbc9",
    ]
  `);
});

test("idempotency keys: each field that tells work apart changes that of a task", () => {
  const changes = [{}, { id: "x" }, { createdAt: 1 }, { sequence }, { round: 2 }, { newInputs: 1 }];
  const keys = [...changes, { input: 0 }].map((change) => keyOf({ ...plain, ...change }));
  expect(new Set(keys).size).toBe(keys.length);
});

test("idempotency keys: a default that is written out changes nothing", () => {
  expect(keyOf({ ...plain, round: 1, newInputs: 0 })).toBe(keyOf(plain));
});

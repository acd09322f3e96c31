import { describe, expect, test } from "vitest";
import { storeCases } from "../../src/store/conformance/index.ts";
import { putValue, write } from "../../src/store/conformance/support.ts";
import { prefixRange } from "../../src/store/range.ts";
import type { StoreDriver } from "./store-harness.ts";

/** Every case on every driver, a fresh store each, none skipped. */
export function describeConformance(drivers: readonly StoreDriver[]): void {
  describe.each(drivers)("$name", ({ open }) => {
    test.each(Object.entries(storeCases))("%s", async (_name, run) => {
      await using harness = await open();
      await run(harness);
    });

    test("our own drivers do omit the values that a read does not need", async () => {
      await using harness = await open();
      const { store } = harness;
      const large = "x".repeat(5_000);
      const revision = await write(store, putValue("a", large), putValue("b", large));
      for (let iteration = 0; iteration < 6; iteration += 1) await write(store, putValue("a", "1"));
      // PostgreSQL's driver answers repeated reads of the past in another way.
      for (const at of [{}, ...Array.from({ length: 5 }, () => ({ revision }))]) {
        const { entries } = await store.range(prefixRange(""), { ...at, limit: 5, keysOnly: true });
        expect(entries.map(({ value }) => value.byteLength)).toEqual([0, 0]);
      }
    });
  });
}

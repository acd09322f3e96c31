import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { requireWhole } from "./damage.ts";
import { encodeNumber } from "./records.ts";
import { DATA_FILE, type Tables } from "./tables.ts";

/** A data file of this size, and the size that is on record at the moment when that is read. */
function storeOf(bytes: number, knownSize: (path: string) => number) {
  const directory = mkdtempSync(join(tmpdir(), "etask-damage-"));
  const path = join(directory, DATA_FILE);
  writeFileSync(path, Buffer.alloc(bytes));
  const meta = { get: () => encodeNumber(knownSize(path)) };
  return {
    tables: { directory, meta } as unknown as Tables,
    [Symbol.dispose]: () => rmSync(directory, { recursive: true }),
  };
}

test("damage: a store that grows while it is opened is not damaged", () => {
  using store = storeOf(4_096, (path) => {
    appendFileSync(path, Buffer.alloc(4_096));
    return 8_192;
  });
  expect(() => requireWhole(store.tables)).not.toThrow();
});

test("damage: a store that is shorter than it was is refused", () => {
  using store = storeOf(4_096, () => 8_192);
  expect(() => requireWhole(store.tables)).toThrow("the file is truncated");
});

import { expect, test, vi } from "vitest";
import { ChangedKeys, keyRange, prefixRange } from "./range.ts";

test("among a thousand watches, the keys are listed once and few watches compare them", () => {
  const list = vi.fn(() => ["key/500", "other"]);
  const changed = new ChangedKeys(list);
  const keys = Array.from({ length: 1_000 }, (_, n) => `key/${n}`);
  const left = keys.filter((key) => changed.mayTouch(keyRange(key)));
  expect(left).toEqual([...keys.slice(0, 16), "key/500"]);
  expect(changed.mayTouch(prefixRange("key/5"))).toBe(true);
  expect(changed.mayTouch({ start: "key/50", end: "key/501" })).toBe(true);
  expect(list).toHaveBeenCalledTimes(1);
});

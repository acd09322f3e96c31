import { expect, test } from "vitest";
import { Heap } from "./heap.ts";

test("heap: items come out by their keys, also equal ones", () => {
  const heap = new Heap<{ key: string }>();
  const keys = Array.from({ length: 200 }, (_, n) => String((n * 37) % 61));
  for (const key of keys) heap.add({ key });
  const taken = [];
  for (; heap.first; heap.removeFirst()) taken.push(heap.first.key);
  expect(taken).toEqual(keys.sort());
});

import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { AwakeHandlers } from "./awake-handlers.ts";

test("awake: Buffers count as memory, and the handler that holds them falls asleep", () => {
  const awake = new AwakeHandlers({ capacity: 10 });
  const evicted: string[] = [];
  const begin = (name: string) => awake.begin({ queue: "q", evict: () => evicted.push(name) });
  begin("first");
  begin("second");
  expect(evicted).toEqual([]);
  // The system provides the pages only when they are used.
  const size = Math.ceil(getHeapStatistics().heap_size_limit / 4);
  const held = [1, 2, 3].map(() => Buffer.allocUnsafeSlow(size));
  begin("large");
  // Other tests of this process must not find its memory short.
  held.length = 0;
  setFlagsFromString("--expose-gc");
  for (let iteration = 0; iteration < 2; iteration += 1) runInNewContext("gc")();
  expect(evicted).toEqual(["first", "large"]);
  begin("small");
  expect(evicted).toHaveLength(2);
});
